import GrepvineDistCore

/// The claim of a new placeholder's writer to compute the key without the lease.
enum PlaceholderClaim {
    /// How long others wait for the writer to store a value or to take the lease.
    static let lifetime = Duration.milliseconds(400)

    /// Returns the result in the lease record that ends a claim. It matches no "not found" result.
    static func end(of placeholder: GrepvineVersion) -> ComputeCommand.NotFound {
        let marker = GrepvineVersion(clock: placeholder.clock, origin: ~placeholder.origin)
        return .init(placeholder: marker, ttl: lifetime)
    }

    /// Whether a result leaves a new placeholder, or expires so soon that it looks like one.
    static func remains(after stored: ComputeCommand.Value?, at now: GrepvineTime) -> Bool {
        guard let stored else { return true }
        return stored.expiration.expiry(at: now).map { $0 - now < lifetime } ?? false
    }
}
