# A k0s controller. k0s signs tokens with RS512; the test cannot make RSA keys.
# Endpoint: https://127.0.0.1:$CLIENT
exec "$ETCD" --name=controller-1 --data-dir="$DATA" --log-level=info --enable-pprof=false --tls-min-version=TLS1.2 \
    --listen-client-urls="https://127.0.0.1:$CLIENT" --advertise-client-urls="https://127.0.0.1:$CLIENT" \
    --listen-peer-urls="https://127.0.0.1:$PEER" --initial-advertise-peer-urls="https://127.0.0.1:$PEER" \
    --auth-token="jwt,pub-key=$PKI/jwt.pub,priv-key=$PKI/jwt.key,sign-method=ES256,ttl=10m" \
    --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 \
    --client-cert-auth=true --cert-file="$PKI/member.crt" --key-file="$PKI/member.key" --trusted-ca-file="$PKI/ca.crt" \
    --peer-client-cert-auth=true --peer-cert-file="$PKI/member.crt" --peer-key-file="$PKI/member.key" \
    --peer-trusted-ca-file="$PKI/ca.crt"
