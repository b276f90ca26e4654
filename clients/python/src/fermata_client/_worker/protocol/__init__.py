"""The worker's side of the protocol: registration, polls, confirmations and completions."""
