package import GrepvineDistCore

extension AtomicCommand {
    /// The declaration of the command. Nil for an unknown Redis command, and for the operations that
    /// the proposer performs itself, because they need more than the key's value.
    package var definition: CommandDefinition? {
        switch operation {
        case .redis, .script: arguments.definition
        case .fence, .set, .delete, .expire, .page: nil
        case .batch: Self.batch
        case .inspect: Self.inspection
        case .fill: Self.fill
        case .lease: Self.leaseStep
        case .createTag: Self.tagCreation
        case .invalidateTag: Self.tagInvalidation
        case .upload: Self.upload
        case .rewriteChunk: Self.chunkRewrite
        case .removeExpiredFields: Self.fieldRemoval
        case .attempt: Self.blockingAttempt
        case .putBack: Self.putBack
        case .removeElements: Self.elementRemoval
        case .removeListElements: ElementRemoval.listRemoval
        case .retestKey: Self.keyRetest
        case .retestElements: Self.elementRetest
        case .readSystemRecord: Self.systemRead
        case .writeSystemRecord: Self.systemWrite
        case .writeReservedSystemRecord: Self.reservedSystemWrite
        }
    }

    private static let batch = CommandDefinition.operation(
        .batch, traits: .editsInPlace, batchHandler)
    private static let upload = CommandDefinition.operation(.upload, uploadHandler)
}
