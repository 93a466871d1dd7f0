# One of the containers in Patroni's demonstration.
# Endpoint: http://127.0.0.1:$CLIENT
export ETCD_LISTEN_PEER_URLS="http://0.0.0.0:$PEER" ETCD_LISTEN_CLIENT_URLS="http://0.0.0.0:$CLIENT" ETCD_DATA_DIR="$DATA"
export ETCD_INITIAL_CLUSTER="etcd1=http://localhost:$PEER" ETCD_INITIAL_CLUSTER_STATE=new
export ETCD_INITIAL_CLUSTER_TOKEN=tutorial ETCD_UNSUPPORTED_ARCH=arm64
exec "$ETCD" --name etcd1 --initial-advertise-peer-urls "http://localhost:$PEER" -advertise-client-urls "http://127.0.0.1:$CLIENT"
