"""Runs the pods of the Kubernetes manifests in network namespaces, without Kubernetes."""
