# The redlock command in a small image without root. It is a base for services that run under `redlock elect` or `redlock run`.
#
#   docker build -f examples/deploy/Dockerfile -t redlock .          in the directory of the sources
#   docker run --rm -e REDLOCK_NODES=redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3 redlock doctor
#
# Add your service on top of it:
#
#   FROM redlock
#   COPY reports /usr/local/bin/reports
#   CMD ["elect", "--grace", "20s", "reports", "--", "/usr/local/bin/reports"]

ARG BUILDER=docker.io/library/rust:1.88-slim-bookworm
# This has glibc, CA certificates and a user `nonroot` (65532), but no shell and no package manager.
ARG RUNTIME=gcr.io/distroless/cc-debian12:nonroot

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
# `production` is the default command without the demo.
RUN cargo install --path redlock-cli --locked --no-default-features --features production --root /out

FROM ${RUNTIME}
COPY --from=build /out/bin/redlock /usr/local/bin/redlock
USER 65532:65532
# As the first process, redlock gets the signals to the container and forwards them to the service.
ENTRYPOINT ["/usr/local/bin/redlock"]
CMD ["--help"]
