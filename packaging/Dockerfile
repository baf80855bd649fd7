# The DBFS image: a static binary and the few files of image/files. Build it from the repository root:
#   docker build --file packaging/Dockerfile --tag dbfs .
# Podman also needs `--format docker`, because OCI images have no health check.
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
# Set only for the target, so that procedural macros stay dynamically linked.
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
    && cargo build --locked --profile dist --package dbfs --target "$target" \
    && packaging/image/files "target/$target/dist/dbfs" /image

# image/config.json repeats this stage for `cargo xtask release`. A test compares the two images.
FROM scratch
# Directories are copied with their parent, because only then do they keep their modes.
COPY --from=build /image/root/ /
COPY --from=build --chown=10001:10001 /image/user/ /
ENV PATH=/usr/bin DBFS_SERVER_DATA=/data
USER 10001:10001
VOLUME /data
# The console and S3.
EXPOSE 7080 7090
# Disable this check in a container that runs another command. Kubernetes ignores it.
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 CMD ["/usr/bin/dbfs", "server", "--check"]
ENTRYPOINT ["/usr/bin/dbfs"]
CMD ["server"]
