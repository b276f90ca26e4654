"""HTTP clients that meter a vendor's requests. Only `options` loads before one is created."""
