# The DBFS image, which contains only a static binary. Build it from the repository root:
#   docker build --file packaging/Dockerfile --tag dbfs .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
# Set only for the target, so that procedural macros stay dynamically linked.
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
    && cargo build --locked --profile dist --bin dbfs --target "$target" \
    && mv "target/$target/dist/dbfs" /dbfs

FROM scratch
COPY --from=build /dbfs /usr/bin/dbfs
ENV PATH=/usr/bin
USER 10001:10001
ENTRYPOINT ["/usr/bin/dbfs"]
