# The nodes of a Grepvine cluster. docs/operations/kubernetes.md explains the Secrets that they
# need.
#
# To grow the cluster, raise `replicas`. To shrink it, run `grepvine leave` for the pods with the
# highest ordinals, and only then lower `replicas`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: grepvine
  labels:
    app.kubernetes.io/name: grepvine
spec:
  replicas: 3
  serviceName: grepvine-nodes
  # A node is ready only together with a majority, so pods must not wait for one another to start.
  # Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # With the claims kept, lowering `replicas` by mistake loses no data.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: grepvine
      app.kubernetes.io/component: node
  template:
    metadata:
      labels: *labels
    spec:
      # Covers the preStop hook (95 seconds at most) and the last checkpoint.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # The replicas of a key are on different pods, so no two pods may share a machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: grepvine
          image: grepvine:0.3.0
          command: [grepvine]
          args:
            - serve
            - --name=$(POD_NAME)
            # Pods of other namespaces inherit IP addresses, and must not be taken for members.
            - --cluster=$(POD_NAMESPACE)
            - --listen=0.0.0.0
            # The name outlasts the pod's IP address, and a wildcard certificate covers it.
            - --advertise=$(POD_NAME).$(NODES_DOMAIN)
            - --seeds=$(NODES_DOMAIN)
            - --gossip-resolve-retry=2s
            # Leave these two unchanged when scaling: later pods never form a second cluster.
            - --expect=3
            - --initial-members=grepvine-0,grepvine-1,grepvine-2
            # The kubelet restarts a node that has left. Only a new pod joins again.
            - --join-id=$(POD_UID)
            - --data=/var/lib/grepvine
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - name: NODES_DOMAIN
              value: grepvine-nodes.$(POD_NAMESPACE).svc.cluster.local
            # These also apply to the preStop hook and to `kubectl exec POD -- grepvine status`.
            - name: GREPVINE_SERVER
              value: $(POD_NAME).$(NODES_DOMAIN)
            - name: GREPVINE_TLS_DIR
              value: /etc/grepvine/tls
            - name: GREPVINE_TLS_CERT
              value: /etc/grepvine/tls/node.pem
            - name: GREPVINE_TLS_KEY
              value: /etc/grepvine/tls/node-key.pem
          ports:
            - {name: rpc, containerPort: 7946}
            - {name: gossip, containerPort: 7946, protocol: UDP}
            - {name: redis, containerPort: 7379}
            - {name: https, containerPort: 8379}
          # A node replies only after it has loaded its log. This probe allows 30 minutes for that.
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # /livez does not depend on other nodes, so an outage causes no restarts.
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # The node keeps running until the other members have all writes, including a member that
          # has just restarted. The pause lets the Service stop sending connections.
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, "grepvine await-sync --timeout 90s; sleep 5"]
          # --max-memory defaults to 3/4 of the memory limit. A CPU limit would pause the node.
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/grepvine}
            # Without subPath, renewed certificates reach the running node.
            - {name: tls, mountPath: /etc/grepvine/tls, readOnly: true}
      volumes:
        - name: tls
          secret:
            secretName: grepvine-tls
            # 0440 in octal: the files belong to root and to fsGroup.
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
