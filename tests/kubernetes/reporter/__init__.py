"""Runs the Kubernetes reporter with real agents and a real kube-apiserver, on loopback."""
