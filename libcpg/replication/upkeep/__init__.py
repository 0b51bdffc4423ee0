"""What a dictionary's replica does by itself: it claims locks, expires owners that are gone, and reports lost keys.

``managed_state`` connects these to the replicated state.
"""
