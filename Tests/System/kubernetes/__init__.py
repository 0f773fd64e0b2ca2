"""The manifests in deploy/kubernetes, on a real control plane and under an emulated kubelet."""
