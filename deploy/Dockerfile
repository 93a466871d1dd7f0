# docker build --tag synod:0.1.5 --file deploy/Dockerfile .
# docker run --volume synod:/var/lib/synod --publish 127.0.0.1:2379:2379 synod:0.1.5 \
#   serve --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
FROM rust:1.100-bookworm AS build
WORKDIR /synod
COPY Cargo.toml Cargo.lock ./
COPY lib lib
COPY database database
COPY lab lab
COPY program program
COPY test test
COPY xtask xtask
RUN cargo build --release --locked --no-default-features

FROM debian:bookworm-slim
COPY --from=build /synod/target/release/synod /usr/bin/synod
RUN for name in etcd etcdctl etcdutl; do ln -s ../../bin/synod /usr/local/bin/$name; done
# A backup in S3 needs the public certificate authorities, which this image lacks.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# The default data directory is in the working directory. A new volume gets this owner too.
# Group 0 may write too, because some platforms choose any user in that group.
RUN install -d -m 775 -o 65532 -g 0 /var/lib/synod
WORKDIR /var/lib/synod
USER 65532:65532
ENTRYPOINT ["synod"]
