"""A stand-in for Proxmox VE: the real pmxcfs on booted Debian machines, and a replay of what pvecm does to them."""
