"""The cmap service: client access to the configuration map, and the cluster-wide check of the configuration version."""
