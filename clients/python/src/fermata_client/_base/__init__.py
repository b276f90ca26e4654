"""Options, costs and the background loop. Nothing here knows a node."""
