"""The quorum service, which reports membership and quorum to clients. A provider, such as votequorum, decides quorum."""
