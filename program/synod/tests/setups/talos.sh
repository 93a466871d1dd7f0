# A control plane node of Talos Linux.
# Endpoint: https://127.0.0.1:$CLIENT
export ETCD_CIPHER_SUITES=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,\
TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305
exec "$ETCD" --name=talos-cp-1 --data-dir="$DATA" --auto-tls=false --peer-auto-tls=false \
    --listen-client-urls="https://[::]:$CLIENT" --advertise-client-urls="https://127.0.0.1:$CLIENT" \
    --listen-peer-urls="https://[::]:$PEER" --initial-advertise-peer-urls="https://127.0.0.1:$PEER" \
    --initial-cluster="talos-cp-1=https://127.0.0.1:$PEER" --initial-cluster-state=new \
    --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s \
    --experimental-compact-hash-check-enabled=true \
    --client-cert-auth=true --cert-file="$PKI/member.crt" --key-file="$PKI/member.key" --trusted-ca-file="$PKI/ca.crt" \
    --peer-client-cert-auth=true --peer-cert-file="$PKI/member.crt" --peer-key-file="$PKI/member.key" \
    --peer-trusted-ca-file="$PKI/ca.crt"
