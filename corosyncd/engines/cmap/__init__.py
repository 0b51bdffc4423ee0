"""The configuration map's face to clients, and the agreement on one configuration version in the cluster."""
