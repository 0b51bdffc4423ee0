"""The votequorum service: nodes have votes, and a partition that holds a majority of them is quorate."""
