import GrepvineDistCore

/// What one part of a node tells another or wants of it. `Node.passOn` takes it there.
enum InternalEvent {
    // Of the owners of partitions.
    /// An owner may lack something of the partition.
    case dirty(Partition, at: NodeID)
    /// The given owners have missed a write that others have taken.
    indirect case missed(PendingWrite, by: [NodeID])
    /// An owner is silent for longer than usual, again and again.
    case silent(NodeID)
    /// This node does not hold any more what it has acknowledged.
    case lost
    /// This node has forgotten its old records of a partition, because the other owners had settled
    /// them without it.
    case forgot(Partition)
    /// The marks of a flush are on the disk: a restart does not bring back what it deleted.
    case flushed(UInt64, for: NodeID)
    /// What others must know of this node has changed.
    case metadata

    /// A message that this node has sent to itself.
    indirect case message(any DecodedMessage, Envelope)
    /// A message about this search could not be sent to its owner.
    case searchLost(UInt64)

    // Of single keys.
    /// A key is to be read.
    indirect case read(ReadOrder)
    /// A record that has its version is to go to its owners.
    indirect case write(PendingWrite)
    /// A change is to get a version and to go to the owners of its key.
    indirect case change(Mutation, level: Consistency, PendingWrite.Purpose, deadline: Instant)
    /// A read of an operation or a program has ended.
    indirect case hasRead(Key, PendingRead.Purpose, ReadCoordinator.Outcome)
    /// A write that no client waits for has ended.
    indirect case hasWritten(PendingWrite.Purpose, Partition, WriteCoordinator.Outcome)
    /// Something was written to a key that clients of this node wait for.
    case arrived(KeyHash)
    /// A program has published something.
    case publish([UInt8], to: [UInt8])
}

/// A read that an operation or a program needs.
struct ReadOrder {
    let key: Key
    let ballot: Version?
    let purpose: PendingRead.Purpose
    /// An owner is known to hold this.
    let atLeast: Version
    let deadline: Instant
}

extension NodeContext {
    /// An operation or a program needs to know what a majority of the owners stores.
    ///
    /// - Parameter ballot: they are to take nothing older than this afterwards (C2).
    mutating func read(
        _ key: Key, under ballot: Version?, for purpose: PendingRead.Purpose,
        atLeast: Version = .zero, until deadline: Instant
    ) {
        events.append(
            .read(
                ReadOrder(
                    key: key, ballot: ballot, purpose: purpose, atLeast: atLeast,
                    deadline: deadline)))
    }

    /// What an operation or a program has made of a key goes to all owners under its ballot, which
    /// is the version of the record.
    ///
    /// This node's own store takes it last if no other record belongs to it: when somebody else was
    /// first, one other owner that says so is enough to begin anew, while a third one is away.
    ///
    /// - Parameters:
    ///   - isAlone: no other record must be there when this one is.
    ///   - answers: see `HandedAnswers`.
    mutating func write(
        _ record: Record, for purpose: PendingWrite.Purpose, isAlone: Bool = false,
        answers: [UInt8] = []
    ) {
        let partition = Partition(of: record.key)
        let owners = topology?.owners(of: partition) ?? []
        let isLast = isAlone && owners.count > 1
        let coordinator = WriteCoordinator(
            owners: owners, level: .quorum, version: record.version, stamp: .again,
            last: isLast ? id : nil)
        events.append(
            .write(
                PendingWrite(
                    coordinator: coordinator, record: record.encoded(), partition: partition,
                    purpose: purpose, deadline: now.instant + configuration.timeouts.operation,
                    began: now.instant, ballot: record.version, answers: answers)))
    }
}
