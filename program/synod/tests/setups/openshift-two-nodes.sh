# The file that the resource agent podman-etcd writes for OpenShift with two nodes.
# Endpoint: https://127.0.0.1:$CLIENT
cat >config.yaml <<END
logger: zap
log-level: info
snapshot-count: 10000
name: master-0
data-dir: $DATA
force-new-cluster: false
force-new-cluster-bump-amount: 1000000000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 8589934592
initial-advertise-peer-urls: "https://127.0.0.1:$PEER"
listen-peer-urls: "https://0.0.0.0:$PEER"
listen-client-urls: "https://0.0.0.0:$CLIENT,unixs://127.0.0.1:0"
advertise-client-urls: "https://127.0.0.1:$CLIENT"
initial-cluster: master-0=https://127.0.0.1:$PEER
initial-cluster-state: new
metrics: extensive
listen-metrics-urls: "https://0.0.0.0:$METRICS"
enable-pprof: true
experimental-initial-corrupt-check: true
experimental-max-learners: 1
experimental-warning-apply-duration: 200000000
experimental-watch-progress-notify-interval: 5000000000
client-transport-security:
  cert-file: $PKI/member.crt
  client-cert-auth: true
  key-file: $PKI/member.key
  trusted-ca-file: $PKI/ca.crt
peer-transport-security:
  cert-file: $PKI/member.crt
  client-cert-auth: true
  key-file: $PKI/member.key
  trusted-ca-file: $PKI/ca.crt
END
exec "$ETCD" --config-file=config.yaml
