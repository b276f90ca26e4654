"""Gets a request to the leader: connections, retries, hedging, batches and watches."""
