# Scales by CPU. Memory says nothing about the load, because a cache is normally full.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: grepvine
  labels:
    app.kubernetes.io/name: grepvine
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: grepvine}
  # --expect of deployment.yaml is at most the minimum, and more than half of the maximum.
  minReplicas: 5
  maxReplicas: 9
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 60}
  behavior:
    # Moving partitions uses CPU, which must not cause further growth.
    scaleUp:
      stabilizationWindowSeconds: 60
      policies:
        - {type: Pods, value: 2, periodSeconds: 60}
    # Each pod has stopped before the next one begins to leave.
    scaleDown:
      stabilizationWindowSeconds: 300
      policies:
        - {type: Pods, value: 1, periodSeconds: 300}
