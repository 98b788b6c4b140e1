# The redlock command in a small image without root. It is a base for services that run under
# `redlock elect` or `redlock run`. Build it in the directory of the sources. It needs BuildKit, the
# default since Docker 23.
#
#   docker build -f examples/deploy/Dockerfile -t redlock .
#   docker run --rm -e REDLOCK_NODES=redis-1,redis-2,redis-3 redlock doctor --fail-on error
#
# Add your service on top of it. `docker stop` waits for 10 s, so --stop-timeout is shorter.
#
#   FROM redlock
#   COPY reports /usr/local/bin/reports
#   CMD ["elect", "--log", "text", "--ttl", "30s", "--grace", "10s", "--stop-timeout", "8s", "reports", "--", "/usr/local/bin/reports"]

ARG BUILDER=docker.io/library/rust:1.100-slim-bookworm
# This has glibc, CA certificates and a user `nonroot` (65532), but no shell and no package manager.
ARG RUNTIME=gcr.io/distroless/cc-debian13:nonroot

FROM ${BUILDER} AS build
ARG PROFILE=release
WORKDIR /src
COPY . .
# `production` is the default command without the demo.
RUN cargo install --path redlock-cli --locked --no-default-features --features production --profile "$PROFILE" --root /out

FROM ${RUNTIME}
COPY --from=build /out/bin/redlock /usr/local/bin/redlock
USER 65532:65532
# As the first process, redlock gets the signals to the container and forwards them to the service.
ENTRYPOINT ["/usr/local/bin/redlock"]
CMD ["--help"]
