"""The configuration map (icmap): typed values, access rules and change tracking."""
