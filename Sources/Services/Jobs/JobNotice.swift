package import GrepvineDistCore
package import GrepvineNodeCore

/// Notifies a peer that a job is unfinished.
package struct JobNotice: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.jobNotice
    package static let layout = WireLayout(Self.init, \.id)

    var id: String
}
