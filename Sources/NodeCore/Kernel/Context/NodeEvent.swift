package import GrepvineDistCore
package import GrepvineScan
package import GrepvineStorage
package import GrepvineTransport

/// An input to the node's state machine.
package enum NodeEvent {
    /// A client request that the front end cannot serve by itself.
    case request(Request, RequestID, deadline: Duration?)
    /// A frame from a peer, with its header decoded and its body still encoded.
    case frame(FrameHeader, body: UnsafeRawBufferPointer, from: NodeID)
    /// A gossip datagram that the runtime did not try to decrypt.
    case datagram([UInt8], from: GrepvineAddress)
    case decrypted(DecryptedDatagram, from: GrepvineAddress)
    case decryptionFailed(DecryptionFailure, from: GrepvineAddress)
    case keyring(KeyVaultResult)
    /// The connection to a peer is established (`linkUp`), or has broken or failed to connect
    /// (`linkDown`).
    case linkUp(NodeID)
    case linkDown(NodeID)
    case searched(SearchResultBatch)
    /// Results of `NodeEffect.match`.
    case matched([ChangeMatchReport])
    /// The result of `NodeEffect.index`.
    case indexed(IndexBuildResult)
    /// The result of `NodeEffect.compress`.
    indirect case compressed(CompressionJob.Result)
    /// The result of `NodeEffect.execute`, and the ID of its task.
    indirect case executed(TransactionExecution, TransactionID)
    /// The result of `NodeEffect.credentials`.
    case credentials(CredentialTask.Result)
    /// A client disconnected; its streams and waiting requests are dropped.
    case sessionClosed(UInt64)
    /// The result of `NodeEffect.resolve`: the addresses of a host name, empty if the lookup
    /// failed.
    case resolved(GrepvineAddress, [GrepvineAddress])
    /// The result of `NodeEffect.diagnoseSeeds`.
    case seedsDiagnosed([SeedDiagnosis])
    /// Reports whether the runtime can accept and serve connections (rule S4).
    case dataPlane(isHealthy: Bool)
    /// The node is shutting down and should announce it, so that peers do not treat it as a crash.
    case leaving
    /// The time in `Node.nextWake` has been reached. Late and duplicate wake-ups are harmless.
    case wake
}

/// Identifies a client request by its connection and its number on that connection.
package struct RequestID: Hashable, Sendable {
    package let session: UInt64
    package let number: UInt64
    /// Identifies the request in the queue that runs a connection's requests on the same key in
    /// order, so that its reply can start the next one; 0 if it is not queued. Used only inside the
    /// node.
    package var keyOrderTicket: UInt64 = 0

    package init(session: UInt64, number: UInt64) {
        self.session = session
        self.number = number
    }
}

/// An action that the node asks the runtime to perform. Frames for peers are not effects; the
/// runtime takes them from the per-peer outboxes.
///
/// Large payloads are `indirect` to keep the enum small, because replies are copied several times.
package enum NodeEffect {
    case reply(Response, RequestID)
    indirect case keys(KeyspaceQueryResult, RequestID)
    /// Delivers a Pub/Sub message to a subscribed Redis client.
    indirect case message(PublishedMessage, to: UInt64)
    /// Delivers an invalidation message to a Redis client (CLIENT TRACKING).
    indirect case invalidation(CacheInvalidation, to: UInt64)
    /// Delivers a line to a Redis client in MONITOR mode.
    case monitorLine([UInt8], to: UInt64)
    /// Replies to a Redis client with the list of matching client connections.
    indirect case listClients(ClientFilter, RequestID)
    /// Closes the matching Redis client connections and replies with their number.
    indirect case disconnect(ClientFilter, RequestID)
    /// Sends a gossip datagram. If it is laid out for encryption, the runtime first encrypts it
    /// with the keyring's primary key.
    case datagram([UInt8], to: GrepvineAddress)
    indirect case keyring(KeyVaultRequest)
    /// Maintains connections to exactly these peers.
    case peers([PeerEndpoint])
    /// Connects to the peer immediately unless already connected, because it is known to be up.
    case dial(NodeID)
    /// Reports the source of the datagrams of the peer that advertises a host name.
    indirect case peerSource(GrepvineAddress, advertised: GrepvineAddress)
    /// Closes the connection to the peer, which delivers nothing, so that a new one is opened.
    case reconnect(NodeID)
    indirect case search(SearchTask)
    /// Requests the next batch of a search (`searchNext`) or cancels the search (`searchCancel`).
    case searchNext(UInt64, allowance: Int?)
    case searchCancel(UInt64)
    /// Passes a command to the matcher of followed greps, off the node's thread.
    indirect case match(ChangeMatchCommand)
    /// Builds the grep index of a segment. At most one such task is outstanding.
    indirect case index(TrigramIndexTask)
    /// Runs the job on another thread, and reports the result as `NodeEvent.compressed`.
    indirect case compress(CompressionJob)
    /// Performs a long run of a transaction on another thread. At most one is outstanding, and
    /// `NodeEvent.executed` must follow even if it is cancelled.
    indirect case execute(TransactionTask)
    case cancelExecution
    /// Frees a value of very many objects on another thread.
    indirect case discard(any Sendable)
    /// Writes the node's identity and topology to the data directory, if there is one, before
    /// any output that depends on them is sent.
    indirect case persist(PersistedNodeState)
    indirect case log(LogEvent)
    /// Resolves a host name, off the node's thread.
    case resolve(GrepvineAddress)
    /// Checks why these seeds do not respond, off the node's thread.
    case diagnoseSeeds([GrepvineAddress])
    /// Applies a client's fault-injection request to peer traffic and replies to the client.
    indirect case chaos(ChaosRequest, RequestID)
    /// Hashes passwords, off the node's thread.
    indirect case credentials(CredentialTask)
    /// Lets a connection continue that has waited for the `MemoryBudget`.
    case resume(UInt64)
    /// Decodes a value for a read, off the node's thread, and replies with the result.
    indirect case decode(@Sendable () -> Response, RequestID)
    /// Closes the connection of a subscriber that may have missed messages.
    case closeSubscriber(UInt64)
    /// Has every client connection revalidate its caller, because users or tokens have changed.
    case accessChanged
    /// Stops the node immediately with the given reason.
    case halt(String)
    /// Stops the node before it sends or stores anything more, because the described records are
    /// corrupt or missing and no other owner has them.
    case recordsLost(String)
    /// Shuts the node down gracefully, because it has left the cluster.
    case shutDown
    /// Closes all connections and calls `Node.rejoining(through:)`, because this disposable node was
    /// removed or has met a larger cluster.
    case rejoin(through: [GrepvineAddress])
    /// Calls `Node.restarting(as:)`, because this new node takes the place of a dead member.
    indirect case restart(as: PersistedNodeState)
}

/// Selects client connections for CLIENT LIST and CLIENT KILL.
package struct ClientFilter: Hashable, Sendable {
    /// The client IDs to match; nil matches all.
    package var ids: [UInt64]?
    /// The client type to match; nil matches all. A client is `pubsub` while it has subscriptions
    /// and otherwise `normal`, so Redis's other types match no client.
    package var type: String?
    package var address: String?
    /// A client to exclude, normally the requester.
    package var except: UInt64?

    package init(ids: [UInt64]?) { self.ids = ids }
}

/// The ID and address of a peer that the runtime must stay connected to.
package struct PeerEndpoint: Hashable, Sendable {
    package let id: NodeID
    package let address: GrepvineAddress
}

/// A human-readable explanation of why a seed does not respond.
package struct SeedDiagnosis: Hashable, Sendable {
    package let seed: GrepvineAddress
    package let text: String

    package init(seed: GrepvineAddress, text: String) {
        self.seed = seed
        self.text = text
    }
}

/// The identity and topology that a node persists across restarts.
package struct PersistedNodeState: Hashable, Sendable {
    package var id: NodeID
    package var bootEpoch: UInt64
    package var topology: Topology?
    /// The node's votes on the next topology; nil if it may have lost them in an earlier restart.
    package var votes: RegisterVotes?
    /// Whether the node has adopted every epoch that any of its previous boots had adopted.
    package var isTopologyVerified = false

    package init(id: NodeID, bootEpoch: UInt64, topology: Topology? = nil) {
        self.id = id
        self.bootEpoch = bootEpoch
        self.topology = topology
    }
}

/// The result of a keyspace query: a count of live keys (DBSIZE), a page of keys (SCAN), or one
/// step of the statistics of a prefix.
package struct KeyspaceQueryResult: Hashable, Sendable {
    /// The number of keys. For statistics, the number of partitions that may have missed writes.
    package var count: UInt64 = 0
    package var keys: [GrepvineKey] = []
    /// Where the next page starts; 0 after the last page. Between nodes it is a key hash in the
    /// sender's store, and in replies to clients a `ScanCursor`.
    package var cursor: UInt64 = 0
    package var totals: [GrepvineContentType: PrefixStatistics.Totals] = [:]
    package var ranking = KeyRanking()

    package init(count: UInt64 = 0, keys: [GrepvineKey] = [], cursor: UInt64 = 0) {
        self.count = count
        self.keys = keys
        self.cursor = cursor
    }

    /// The reply of a node that is not an established owner, is recovering or may have missed
    /// writes. The coordinator must choose an owner again.
    package static let rejected = KeyspaceQueryResult(count: .max)
}

/// A Pub/Sub message for one client that has subscribed to its channel or to a matching pattern.
package struct PublishedMessage: Hashable, Sendable {
    package var channel: [UInt8]
    package var pattern: [UInt8]?
    package var payload: [UInt8]

    package init(channel: [UInt8], pattern: [UInt8]? = nil, payload: [UInt8]) {
        self.channel = channel
        self.pattern = pattern
        self.payload = payload
    }
}

/// A message for a Redis client that uses client-side caching.
package enum CacheInvalidation: Hashable, Sendable {
    /// Stored keys, with their database prefixes. They are redirected if another connection has
    /// read them.
    case keys([GrepvineKey], isRedirected: Bool)
    case allKeys
    /// The connection to which the client's invalidations are redirected has closed.
    case redirectBroken(UInt64)
}
