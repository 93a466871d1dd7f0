# The process with which the etcd-manager of kops reads a backup. Its sockets are files.
# Endpoint: unixs://127.0.0.1:$CLIENT
export ETCD_NAME=etcd-a ETCD_DATA_DIR="$DATA" ETCD_LOGGER=zap ETCD_LOG_OUTPUTS=stdout ETCD_ENABLE_V2=false
export ETCD_STRICT_RECONFIG_CHECK=true ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true
export ETCD_INITIAL_CLUSTER_STATE=new ETCD_INITIAL_CLUSTER_TOKEN=Zm9vYmFy
export ETCD_CLIENT_CERT_AUTH=true ETCD_TRUSTED_CA_FILE="$PKI/ca.crt"
export ETCD_CERT_FILE="$PKI/member.crt" ETCD_KEY_FILE="$PKI/member.key"
export ETCD_PEER_CLIENT_CERT_AUTH=true ETCD_PEER_TRUSTED_CA_FILE="$PKI/ca.crt"
export ETCD_PEER_CERT_FILE="$PKI/member.crt" ETCD_PEER_KEY_FILE="$PKI/member.key"
export ETCD_LISTEN_CLIENT_URLS="unixs://127.0.0.1:$CLIENT" ETCD_ADVERTISE_CLIENT_URLS="unixs://127.0.0.1:$CLIENT"
export ETCD_LISTEN_PEER_URLS="unixs://127.0.0.1:$PEER" ETCD_INITIAL_ADVERTISE_PEER_URLS="unixs://127.0.0.1:$PEER"
export ETCD_INITIAL_CLUSTER="etcd-a=unixs://127.0.0.1:$PEER"
exec "$ETCD" --force-new-cluster
