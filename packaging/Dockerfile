# The DBFS image, which contains only a static binary, CA certificates for S3 tiers and an empty /tmp.
# Build it from the repository root:
#   docker build --file packaging/Dockerfile --tag dbfs .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
# Set only for the target, so that procedural macros stay dynamically linked.
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
    && cargo build --locked --profile dist --bin dbfs --target "$target" \
    && mv "target/$target/dist/dbfs" /dbfs \
    && install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt \
    && install -d -m 1777 /image/tmp

FROM scratch
# The client keeps long file lists in /tmp. It is copied with its parent, because only then does it keep its mode.
COPY --from=build /image/ /
COPY --from=build /dbfs /usr/bin/dbfs
ENV PATH=/usr/bin
USER 10001:10001
ENTRYPOINT ["/usr/bin/dbfs"]
