# Three members of Synod, each with its own node and disk. Set the image (deploy/Dockerfile) and
# the size of the disks, and then:
#
#   kubectl apply -f synod.yaml
#
# Clients connect to http://synod:2379.
#
# When all three are ready, mark the cluster as existing. A member with an empty disk then joins the
# others instead of creating a new cluster:
#
#   kubectl set env statefulset/synod ETCD_INITIAL_CLUSTER_STATE=existing
#
# This file leaves that variable out, so that applying it again does not undo the command.
#
# A member that has lost its disk copies the data from the others, and has no vote until it has caught up.
apiVersion: v1
kind: Service
metadata:
  name: synod
  labels: {app: synod}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: synod}
  ports:
    - name: client
      port: 2379
---
# Gives each member a DNS name even before it is ready, because members need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: synod-peers
  labels: {app: synod}
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector: {app: synod}
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
  labels: {app: synod}
spec:
  minAvailable: 2
  selector:
    matchLabels: {app: synod}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
  labels: {app: synod}
spec:
  serviceName: synod-peers
  replicas: 3
  # Start all pods at once: the first cannot become ready until the second has started.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: synod}
  template:
    metadata:
      labels: {app: synod}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: synod}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: synod
          image: synod:0.1.5
          command: [synod, serve]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: PEERS
              value: synod-peers.$(NAMESPACE).svc
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/synod/data
            # 0.0.0.0 means all addresses, including IPv6.
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).$(PEERS):2379
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).$(PEERS):2380
            - name: ETCD_INITIAL_CLUSTER
              value: "synod-0=http://synod-0.$(PEERS):2380,\
                synod-1=http://synod-1.$(PEERS):2380,\
                synod-2=http://synod-2.$(PEERS):2380"
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            # For TLS, use https in all URLs above except the last, and mount a certificate. It must
            # be valid for *.synod-peers.NAMESPACE.svc, synod and 127.0.0.1, as server and as client.
            # If the same CA signs clients' certificates, set ETCD_PEER_CERT_ALLOWED_CN to this
            # certificate's common name.
            # - name: ETCD_CERT_FILE
            #   value: /tls/tls.crt
            # - name: ETCD_KEY_FILE
            #   value: /tls/tls.key
            # - name: ETCD_TRUSTED_CA_FILE
            #   value: /tls/ca.crt
            # - name: ETCD_PEER_CERT_FILE
            #   value: /tls/tls.crt
            # - name: ETCD_PEER_KEY_FILE
            #   value: /tls/tls.key
            # - name: ETCD_PEER_TRUSTED_CA_FILE
            #   value: /tls/ca.crt
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # Allow five minutes to load the data. The other two probes begin after that.
          startupProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/synod
            # - name: tls
            #   mountPath: /tls
            #   readOnly: true
      # volumes:
      #   - name: tls
      #     secret:
      #       secretName: synod-tls
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # Six times the quota, and room for the log.
            storage: 16Gi
