# The container beside a standalone Milvus.
# Endpoint: http://127.0.0.1:$CLIENT
export ETCD_AUTO_COMPACTION_MODE=revision ETCD_AUTO_COMPACTION_RETENTION=1000
export ETCD_QUOTA_BACKEND_BYTES=4294967296 ETCD_SNAPSHOT_COUNT=50000 ETCD_LISTEN_PEER_URLS="http://localhost:$PEER"
exec "$ETCD" -advertise-client-urls="http://127.0.0.1:$CLIENT" -listen-client-urls "http://0.0.0.0:$CLIENT" --data-dir "$DATA"
