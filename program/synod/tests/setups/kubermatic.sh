# A member that Kubermatic's etcd-launcher starts while peers change to TLS.
# Endpoint: https://127.0.0.1:$CLIENT
exec "$ETCD" --name=etcd-0 --data-dir="$DATA" --initial-cluster-token=cluster-abc --initial-cluster-state=new \
    --initial-cluster="etcd-0=http://localhost:$PEER,etcd-0=https://localhost:$EXTRA" \
    --listen-peer-urls="http://127.0.0.1:$PEER,https://127.0.0.1:$EXTRA" \
    --initial-advertise-peer-urls="http://localhost:$PEER,https://localhost:$EXTRA" \
    --listen-client-urls="https://127.0.0.1:$CLIENT" --listen-metrics-urls="http://127.0.0.1:$METRICS" \
    --advertise-client-urls="https://localhost:$CLIENT,https://127.0.0.1:$CLIENT" \
    --client-cert-auth --trusted-ca-file="$PKI/ca.crt" --cert-file="$PKI/member.crt" --key-file="$PKI/member.key" \
    --peer-trusted-ca-file="$PKI/ca.crt" --peer-cert-file="$PKI/member.crt" --peer-key-file="$PKI/member.key" \
    --auto-compaction-retention=8 --experimental-initial-corrupt-check=true --experimental-corrupt-check-time=240m
