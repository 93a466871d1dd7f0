// The names of the fields of Kubernetes' common kinds, by their numbers in protobuf.

/**
 * The fields of each message, in the order of their numbers. `7=` skips to a number. After a colon
 * stands the type of a field that is no text or number: a message of this table, `?` for one that
 * the table lacks, `bool`, or one of the types that protobuf.js writes in one line. `{Type}` is a
 * map, and `!` marks what a Secret must not show. Annotations can hold a copy of its data.
 * @type {Record<string, string>}
 */
const MESSAGES = {
  Envelope: "type:Type object:Object contentEncoding contentType",
  Type: "apiVersion kind",
  Object: "metadata:Meta",
  Meta: `name generateName namespace selfLink uid resourceVersion generation creationTimestamp:Time deletionTimestamp:Time
    deletionGracePeriodSeconds labels:{} annotations:{}! ownerReferences:Owner finalizers 17=managedFields:Managed`,
  Owner: "kind 3=name uid apiVersion controller:bool blockOwnerDeletion:bool",
  Managed: "manager operation apiVersion time:Time 6=fieldsType fieldsV1:Wrapped subresource",
  Reference: "kind namespace name uid apiVersion resourceVersion fieldPath",
  Named: "name",
  Selector: "matchLabels:{} matchExpressions:Requirement",
  Requirement: "key operator values",

  "v1 Pod": "metadata:Meta spec:PodSpec status:PodStatus",
  Template: "metadata:Meta spec:PodSpec",
  PodSpec: `volumes:Volume containers:Container restartPolicy terminationGracePeriodSeconds activeDeadlineSeconds dnsPolicy
    nodeSelector:{} serviceAccountName serviceAccount nodeName hostNetwork:bool hostPID:bool hostIPC:bool
    securityContext:PodSecurity imagePullSecrets:Named hostname subdomain affinity:Affinity schedulerName
    initContainers:Container automountServiceAccountToken:bool tolerations:Toleration hostAliases:? priorityClassName priority
    dnsConfig:? shareProcessNamespace:bool readinessGates:? runtimeClassName enableServiceLinks:bool preemptionPolicy
    overhead:{Wrapped} topologySpreadConstraints:? ephemeralContainers:?`,
  PodSecurity: "seLinuxOptions:? runAsUser runAsNonRoot:bool supplementalGroups fsGroup runAsGroup",
  Affinity: "nodeAffinity:? podAffinity:? podAntiAffinity:?",
  Toleration: "key operator value effect tolerationSeconds",
  Volume: "name source:VolumeSource",
  VolumeSource: `hostPath:? emptyDir:? 6=secret:SecretVolume nfs:? 10=persistentVolumeClaim:Claim 16=downwardAPI:?
    19=configMap:MapVolume 26=projected:? 28=csi:?`,
  SecretVolume: "secretName items:? defaultMode optional:bool",
  MapVolume: "name:Wrapped items:? defaultMode optional:bool",
  Claim: "claimName readOnly:bool",
  Container: `name image command args workingDir ports:ContainerPort env:Variable resources:Resources volumeMounts:Mount
    livenessProbe:Probe readinessProbe:Probe lifecycle:? terminationMessagePath imagePullPolicy securityContext:Security
    stdin:bool stdinOnce:bool tty:bool envFrom:? terminationMessagePolicy volumeDevices:? startupProbe:Probe resizePolicy:?
    restartPolicy`,
  ContainerPort: "name hostPort containerPort protocol hostIP",
  Variable: "name value valueFrom:VariableSource",
  VariableSource: "fieldRef:? resourceFieldRef:? configMapKeyRef:KeyReference secretKeyRef:KeyReference",
  KeyReference: "name:Wrapped key optional:bool",
  Resources: "limits:{Wrapped} requests:{Wrapped}",
  Mount: "name readOnly:bool mountPath subPath mountPropagation subPathExpr",
  Probe: "handler:Handler initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold",
  Handler: "exec:? httpGet:HttpGet tcpSocket:Socket grpc:?",
  Socket: "port:IntOrString host",
  HttpGet: "path port:IntOrString host scheme",
  Security: `capabilities:? privileged:bool seLinuxOptions:? runAsUser runAsNonRoot:bool readOnlyRootFilesystem:bool
    allowPrivilegeEscalation:bool runAsGroup`,
  PodStatus: `phase conditions:PodCondition message reason hostIP podIP startTime:Time containerStatuses:ContainerStatus qosClass
    initContainerStatuses:ContainerStatus nominatedNodeName podIPs:Wrapped 14=resize 16=hostIPs:Wrapped observedGeneration`,
  PodCondition: "type status lastProbeTime:Time lastTransitionTime:Time reason message observedGeneration",
  ContainerStatus: "name state:State lastState:State ready:bool restartCount image imageID containerID started:bool",
  State: "waiting:Waiting running:Running terminated:Terminated",
  Waiting: "reason message",
  Running: "startedAt:Time",
  Terminated: "exitCode signal reason message startedAt:Time finishedAt:Time containerID",

  "apps/v1 Deployment": "metadata:Meta spec:DeploymentSpec status:DeploymentStatus",
  DeploymentSpec: `replicas selector:Selector template:Template strategy:Strategy minReadySeconds revisionHistoryLimit paused:bool
    9=progressDeadlineSeconds`,
  Strategy: "type rollingUpdate:Rolling",
  Rolling: "maxUnavailable:IntOrString maxSurge:IntOrString",
  DeploymentStatus: `observedGeneration replicas updatedReplicas availableReplicas unavailableReplicas
    conditions:DeploymentCondition readyReplicas collisionCount`,
  DeploymentCondition: "type status 4=reason message lastUpdateTime:Time lastTransitionTime:Time",
  "apps/v1 ReplicaSet": "metadata:Meta spec:ReplicaSetSpec status:ReplicaSetStatus",
  ReplicaSetSpec: "replicas selector:Selector template:Template minReadySeconds",
  ReplicaSetStatus: "replicas fullyLabeledReplicas observedGeneration readyReplicas availableReplicas conditions:Condition",
  Condition: "type status lastTransitionTime:Time reason message",

  "v1 Service": "metadata:Meta spec:ServiceSpec status:ServiceStatus",
  ServiceSpec: `ports:ServicePort selector:{} clusterIP type externalIPs 7=sessionAffinity loadBalancerIP loadBalancerSourceRanges
    externalName externalTrafficPolicy healthCheckNodePort publishNotReadyAddresses:bool sessionAffinityConfig:?
    17=ipFamilyPolicy clusterIPs ipFamilies allocateLoadBalancerNodePorts:bool loadBalancerClass internalTrafficPolicy`,
  ServicePort: "name protocol port targetPort:IntOrString nodePort appProtocol",
  ServiceStatus: "loadBalancer:? conditions:?",

  "v1 ConfigMap": "metadata:Meta data:{} binaryData:{} immutable:bool",
  "v1 Secret": "metadata:Meta data:{}! type stringData:{}! immutable:bool",
  "coordination.k8s.io/v1 Lease": "metadata:Meta spec:LeaseSpec",
  LeaseSpec: "holderIdentity leaseDurationSeconds acquireTime:Time renewTime:Time leaseTransitions strategy preferredHolder",

  "v1 Node": "metadata:Meta spec:NodeSpec status:NodeStatus",
  NodeSpec: "podCIDR externalID providerID unschedulable:bool taints:Taint 7=podCIDRs",
  Taint: "key value effect timeAdded:Time",
  NodeStatus: `capacity:{Wrapped} allocatable:{Wrapped} phase conditions:NodeCondition addresses:Address daemonEndpoints:?
    nodeInfo:NodeInfo images:Image volumesInUse volumesAttached:?`,
  NodeCondition: "type status lastHeartbeatTime:Time lastTransitionTime:Time reason message",
  Address: "type address",
  NodeInfo: `machineID systemUUID bootID kernelVersion osImage containerRuntimeVersion kubeletVersion kubeProxyVersion
    operatingSystem architecture`,
  Image: "names sizeBytes",

  "v1 Namespace": "metadata:Meta spec:NamespaceSpec status:NamespaceStatus",
  NamespaceSpec: "finalizers",
  NamespaceStatus: "phase conditions:NamespaceCondition",
  NamespaceCondition: "type status 4=lastTransitionTime:Time reason message",
  "v1 Event": `metadata:Meta involvedObject:Reference reason message source:EventSource firstTimestamp:Time lastTimestamp:Time count
    type eventTime:Time series:Series action related:Reference reportingComponent reportingInstance`,
  EventSource: "component host",
  Series: "count lastObservedTime:Time",
};

/** @typedef {{ name: string, type: string, isMap: boolean, isSecret: boolean }} Meaning */

/** The fields of each message by their numbers. @type {Map<string, Meaning[]>} */
export const SCHEMA = new Map(Object.entries(MESSAGES).map(([message, fields]) => {
  /** @type {Meaning[]} */
  const meanings = new Array(1);
  for (const [, number, name, map, type, secret] of fields.matchAll(/(?:(\d+)=)?(\w+):?(\{?)([\w?]*)\}?(!?)/g)) {
    meanings[Number(number ?? meanings.length)] = { name, type, isMap: Boolean(map), isSecret: Boolean(secret) };
  }
  return [message, meanings];
}));
