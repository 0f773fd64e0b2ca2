# A cache without volumes, as an alternative to the StatefulSet. It uses services.yaml and
# disruption-budget.yaml of the parent directory. See docs/operations/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: grepvine
  labels:
    app.kubernetes.io/name: grepvine
spec:
  # The autoscaler sets `replicas`. A value here would reset it at each `kubectl apply`.
  # An old pod stops only when a new one is ready, which means that it has its partitions.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  # An update must not replace all pods in the 30 seconds for which DNS caches the seeds.
  minReadySeconds: 15
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: grepvine
      app.kubernetes.io/component: node
  template:
    metadata:
      labels: *labels
    spec:
      # A node hands its partitions over for as long as that makes progress. A full one sends up to
      # about three times its memory, because values move uncompressed. Raise this with the memory.
      terminationGracePeriodSeconds: 300
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      # Only a preference, so that a full machine does not keep pods from starting on the others.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: grepvine
          image: grepvine:0.3.0
          # No certificate can list the addresses of future pods, but a wildcard covers their DNS
          # names, such as 10-244-0-7.NAMESPACE.pod.cluster.local.
          command:
            - sh
            - -c
            - exec grepvine "$@" --advertise=`echo $POD_IP | tr . -`.$POD_NAMESPACE.pod.cluster.local
            - sh
          args:
            - serve
            - --name=$(POD_NAME)
            # Pods may share a machine, but the owners of a partition should not.
            - --host-label=$(MACHINE_NAME)
            # Pods of other namespaces inherit IP addresses, and must not be taken for members.
            - --cluster=$(POD_NAMESPACE)
            - --listen=0.0.0.0
            - --seeds=grepvine-nodes.$(POD_NAMESPACE).svc.cluster.local
            - --gossip-resolve-retry=2s
            # At most minReplicas of autoscaler.yaml, and more than half of its maxReplicas, so that
            # two groups of pods cannot form two clusters.
            - --expect=5
            # With this policy and no data directory, members are disposable.
            - --eviction=s3fifo
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: MACHINE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # Turns off the image's data directory.
            - {name: GREPVINE_DATA, value: ""}
            # These also apply to the startup probe and to `kubectl exec POD -- grepvine status`.
            - {name: GREPVINE_TLS_DIR, value: /etc/grepvine/tls}
            - {name: GREPVINE_TLS_CERT, value: /etc/grepvine/tls/node.pem}
            - {name: GREPVINE_TLS_KEY, value: /etc/grepvine/tls/node-key.pem}
          ports:
            - {name: rpc, containerPort: 7946}
            - {name: gossip, containerPort: 7946, protocol: UDP}
            - {name: redis, containerPort: 7379}
            - {name: https, containerPort: 8379}
          # A cluster without volumes forgets its users when all pods stop, so each pod creates the
          # missing ones before it becomes ready. That needs the other pods, so a postStart hook
          # cannot do it: the kubelet publishes a pod's address only after that hook has ended.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - |
                  add() {
                    echo "$users" | grep -q "^$1 " ||
                      grepvine user add "$@" --password-file "/etc/grepvine/users/$1"
                  }
                  users=`grepvine user list` &&
                    add app --role write && add prometheus --rules '%R~* +info'
            periodSeconds: 2
            timeoutSeconds: 30
            failureThreshold: 150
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
          lifecycle:
            # The pause lets the Service stop sending connections. The node then leaves on SIGTERM.
            preStop:
              exec:
                command: [sleep, "5"]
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
            - {name: tls, mountPath: /etc/grepvine/tls, readOnly: true}
            - {name: users, mountPath: /etc/grepvine/users, readOnly: true}
      # The mode is 0440 in octal: the files belong to root and to fsGroup.
      volumes:
        - name: tls
          secret: {secretName: grepvine-tls, defaultMode: 288}
        - name: users
          secret: {secretName: grepvine-users, defaultMode: 288}
