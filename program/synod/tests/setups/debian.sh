# Debian's etcd.service, with the ports in /etc/default/etcd and no --initial- settings.
# Endpoint: http://127.0.0.1:$CLIENT
export DAEMON_ARGS= ETCD_NAME=myhost ETCD_DATA_DIR="$DATA"
export ETCD_LISTEN_CLIENT_URLS="http://localhost:$CLIENT" ETCD_ADVERTISE_CLIENT_URLS="http://localhost:$CLIENT"
export ETCD_LISTEN_PEER_URLS="http://localhost:$PEER"
exec "$ETCD" $DAEMON_ARGS
