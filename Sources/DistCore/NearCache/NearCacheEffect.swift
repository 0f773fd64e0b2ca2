/// The keys that a client's own request reads or may change, as its near cache needs to know them.
package enum NearCacheEffect: Hashable, Sendable {
    case reads(GrepvineKey)
    case writes(GrepvineKey)
    /// The request may change keys that the client cannot name, such as those of an ingest.
    case writesAnyKey

    /// Returns nil for a request that neither returns an entry nor changes a key. A request that is
    /// not listed here and is not a read counts as changing any key.
    package init?(_ request: Request) {
        switch request {
        case .get(let key, _, _, _), .trackedGet(let key, _): self = .reads(key)
        case _ where request.isReadOnly: return nil
        case .set(let key, _, _, _, _, _), .delete(let key, _, _, _), .expire(let key, _, _),
            .atomic(let key, _):
            self = .writes(key)
        case .keyring, .topologyChange, .access: return nil
        default: self = .writesAnyKey
        }
    }

    /// The only key concerned, if there is one.
    package var key: GrepvineKey? {
        switch self {
        case .reads(let key), .writes(let key): key
        case .writesAnyKey: nil
        }
    }
}
