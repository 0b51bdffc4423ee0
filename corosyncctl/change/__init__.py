"""Changes to the whole cluster: editing configuration files, and rolling them out over ssh."""
