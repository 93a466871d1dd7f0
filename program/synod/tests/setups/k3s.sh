# The file that k3s writes to db/etcd/config.
# Endpoint: https://127.0.0.1:$CLIENT
cat >config <<END
advertise-client-urls: https://127.0.0.1:$CLIENT
data-dir: $DATA
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
initial-advertise-peer-urls: https://127.0.0.1:$PEER
initial-cluster: server-1a2b3c4d=https://127.0.0.1:$PEER
initial-cluster-state: new
listen-client-http-urls: https://127.0.0.1:$EXTRA
listen-client-urls: https://127.0.0.1:$CLIENT
listen-metrics-urls: http://127.0.0.1:$METRICS
listen-peer-urls: https://127.0.0.1:$PEER
log-outputs:
- stderr
logger: zap
name: server-1a2b3c4d
snapshot-count: 10000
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
socket-options:
  reuse-address: true
  reuse-port: true
END
exec "$ETCD" --config-file=config
