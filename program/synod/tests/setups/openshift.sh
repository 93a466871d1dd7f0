# The static pod of OpenShift's etcd operator. A first member has the state new.
# Endpoint: https://127.0.0.1:$CLIENT
export ETCD_NAME=master-0 ETCD_DATA_DIR="$DATA" ETCD_IMAGE=etcd ETCD_STATIC_POD_VERSION=7
export ETCD_INITIAL_CLUSTER="master-0=https://127.0.0.1:$PEER" ETCD_INITIAL_CLUSTER_STATE=new
export ETCD_ELECTION_TIMEOUT=1000 ETCD_HEARTBEAT_INTERVAL=100 ETCD_QUOTA_BACKEND_BYTES=8589934592
export ETCD_ENABLE_PPROF=true ETCD_SOCKET_REUSE_ADDRESS=true ETCD_EXPERIMENTAL_MAX_LEARNERS=3
export ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION=200ms ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s
export ETCD_TLS_MIN_VERSION=TLS1.2
export ETCD_CIPHER_SUITES=TLS_AES_128_GCM_SHA256,TLS_CHACHA20_POLY1305_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,\
TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256
exec "$ETCD" --logger=zap --log-level=info --experimental-initial-corrupt-check=true --snapshot-count=10000 \
    --listen-client-urls="https://0.0.0.0:$CLIENT,unixs://127.0.0.1:0" --advertise-client-urls="https://127.0.0.1:$CLIENT" \
    --listen-peer-urls="https://0.0.0.0:$PEER" --initial-advertise-peer-urls="https://127.0.0.1:$PEER" \
    --metrics=extensive --listen-metrics-urls="https://0.0.0.0:$METRICS" \
    --client-cert-auth=true --cert-file="$PKI/member.crt" --key-file="$PKI/member.key" --trusted-ca-file="$PKI/ca.crt" \
    --peer-client-cert-auth=true --peer-cert-file="$PKI/member.crt" --peer-key-file="$PKI/member.key" \
    --peer-trusted-ca-file="$PKI/ca.crt"
