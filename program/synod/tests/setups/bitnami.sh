# A pod of Bitnami's chart. Its scripts export variables of their own, and empty ones.
# Endpoint: http://127.0.0.1:$CLIENT
export ETCD_NAME=etcd-0 ETCD_DATA_DIR="$DATA" ETCD_LOG_LEVEL=info ETCD_AUTH_TOKEN=simple
export ETCD_LISTEN_CLIENT_URLS="http://0.0.0.0:$CLIENT"
export ETCD_ADVERTISE_CLIENT_URLS="http://localhost:$CLIENT,http://127.0.0.1:$CLIENT"
export ETCD_LISTEN_PEER_URLS="http://0.0.0.0:$PEER" ETCD_INITIAL_ADVERTISE_PEER_URLS="http://localhost:$PEER"
export ETCD_INITIAL_CLUSTER= ETCD_INITIAL_CLUSTER_STATE= ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s
export ETCD_AUTO_TLS=false ETCD_PEER_AUTO_TLS=false ETCD_CLIENT_CERT_AUTH=false
export ETCD_CERT_FILE= ETCD_KEY_FILE= ETCD_TRUSTED_CA_FILE=
export ETCD_ON_K8S=yes ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=no ETCD_DAEMON_USER=etcd
export ETCD_CLUSTER_DOMAIN=etcd-headless.default.svc.cluster.local ETCD_CONF_FILE=/opt/bitnami/etcd/conf/etcd.yaml
export ETCD_PORT="tcp://127.0.0.1:$CLIENT" ETCD_SERVICE_HOST=127.0.0.1 ETCD_VERSION=3.5.16
exec "$ETCD"
