# The StatefulSet of a HyperShift control plane.
# Endpoint: https://127.0.0.1:$CLIENT
export ETCD_NAME=etcd-0 ETCD_DATA_DIR="$DATA" ETCD_QUOTA_BACKEND_BYTES=8589934592 ETCD_SNAPSHOT_COUNT=10000
export ETCD_LISTEN_CLIENT_URLS="https://localhost:$CLIENT" ETCD_ADVERTISE_CLIENT_URLS="https://localhost:$CLIENT"
export ETCD_LISTEN_PEER_URLS="https://127.0.0.1:$PEER" ETCD_INITIAL_ADVERTISE_PEER_URLS="https://localhost:$PEER"
export ETCD_INITIAL_CLUSTER="etcd-0=https://localhost:$PEER" ETCD_INITIAL_CLUSTER_STATE=new
export ETCD_LISTEN_METRICS_URLS="https://0.0.0.0:$METRICS" ETCD_ENABLE_PPROF=true
# Kubernetes sets these for the service etcd-client.
export ETCD_CLIENT_SERVICE_HOST=127.0.0.1 ETCD_CLIENT_PORT="tcp://127.0.0.1:$CLIENT"
export ETCD_CLIENT_CERT_AUTH=true ETCD_TRUSTED_CA_FILE="$PKI/ca.crt"
export ETCD_CERT_FILE="$PKI/member.crt" ETCD_KEY_FILE="$PKI/member.key"
export ETCD_PEER_CLIENT_CERT_AUTH=true ETCD_PEER_TRUSTED_CA_FILE="$PKI/ca.crt"
export ETCD_PEER_CERT_FILE="$PKI/member.crt" ETCD_PEER_KEY_FILE="$PKI/member.key"
exec "$ETCD"
