//! The installation of `docs/operate/two-sites.md`: two sites of three machines and a third voter, with a delay between
//! them. The tests type that page's commands, and use the default settings.

mod delays;
mod drill;
mod interface;
mod layout;
mod load;
mod service;
mod wan;
