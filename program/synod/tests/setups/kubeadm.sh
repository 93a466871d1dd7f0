# The static pod of kubeadm.
# Endpoint: https://127.0.0.1:$CLIENT
exec "$ETCD" --name=cp1 --data-dir="$DATA" --snapshot-count=10000 \
    --listen-client-urls="https://127.0.0.1:$CLIENT" --advertise-client-urls="https://127.0.0.1:$CLIENT" \
    --listen-peer-urls="https://127.0.0.1:$PEER" --initial-advertise-peer-urls="https://127.0.0.1:$PEER" \
    --initial-cluster="cp1=https://127.0.0.1:$PEER" --listen-metrics-urls="http://127.0.0.1:$METRICS" \
    --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s \
    --client-cert-auth=true --cert-file="$PKI/member.crt" --key-file="$PKI/member.key" --trusted-ca-file="$PKI/ca.crt" \
    --peer-client-cert-auth=true --peer-cert-file="$PKI/member.crt" --peer-key-file="$PKI/member.key" \
    --peer-trusted-ca-file="$PKI/ca.crt"
