"""Lets schemathesis send the body of a tus PATCH."""

import schemathesis

schemathesis.serializer.alias("application/offset+octet-stream", "application/octet-stream")
