# The writer of a continuous backup, for the cluster in synod.yaml. Set the image (deploy/Dockerfile)
# and the target, and then:
#
#   kubectl create secret generic synod-backup --from-literal=AWS_REGION=... \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl apply -f synod-backup.yaml
#   kubectl exec synod-0 -- synod backup status
#
# With authentication, add ETCDCTL_USER=root and ETCDCTL_PASSWORD to the secret. With a role of the
# pod, leave out the two keys and set serviceAccountName.
#
# The alerts SynodBackupOld and SynodBackupWriterSilent need only the members' metrics. The others
# need --metrics-file in a volume that node_exporter reads. See docs/operate/backup.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: synod-backup
  # With the label of the members, their services would send clients here.
  labels: {app: synod-backup}
spec:
  # Two writers would take the backup from each other at each restart.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels: {app: synod-backup}
  template:
    metadata:
      labels: {app: synod-backup}
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: synod}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: writer
          image: synod:0.1.5
          # To encrypt the backup, add --encrypt-to=age1... with your public key.
          command: [synod, backup, run, "s3://BUCKET/PREFIX", --keep=7d]
          envFrom:
            - secretRef:
                name: synod-backup
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: PEERS
              value: synod-peers.$(NAMESPACE).svc
            # With an address for each member, the writer can leave one that is damaged.
            - name: ETCDCTL_ENDPOINTS
              value: "http://synod-0.$(PEERS):2379,\
                http://synod-1.$(PEERS):2379,\
                http://synod-2.$(PEERS):2379"
            # For TLS, use https above, and mount a client certificate.
            # - name: ETCDCTL_CACERT
            #   value: /tls/ca.crt
            # - name: ETCDCTL_CERT
            #   value: /tls/tls.crt
            # - name: ETCDCTL_KEY
            #   value: /tls/tls.key
          # It has no probes: it repeats what has failed, and a restart would cure nothing.
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # volumeMounts:
          #   - name: tls
          #     mountPath: /tls
          #     readOnly: true
      # volumes:
      #   - name: tls
      #     secret:
      #       secretName: synod-backup-tls
