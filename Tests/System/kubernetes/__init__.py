"""The manifests in deploy/kubernetes, under an emulation of Kubernetes."""
