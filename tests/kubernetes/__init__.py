"""The manifests in packaging/kubernetes, and the reporter."""
