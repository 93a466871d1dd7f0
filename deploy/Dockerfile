# docker build --tag synod:0.1.3 --file deploy/Dockerfile .
FROM rust:1.95-bookworm AS build
WORKDIR /synod
COPY Cargo.toml Cargo.lock ./
COPY crates crates
COPY xtask xtask
RUN cargo build --release --locked --no-default-features

FROM debian:bookworm-slim
COPY --from=build /synod/target/release/synod /usr/bin/synod
USER 65532:65532
ENTRYPOINT ["synod"]
