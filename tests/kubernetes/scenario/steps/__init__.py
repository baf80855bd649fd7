"""The steps of the scenario. __main__.py has their order."""
