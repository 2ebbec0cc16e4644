"""The store under faults, and the procedures for restoring a cluster."""
