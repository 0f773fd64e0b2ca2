/// The components that handle the messages of the change feed.
extension JournalSubscribeMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

extension JournalCreditMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

extension JournalCancelMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

extension JournalInspectMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

extension JournalActivationMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

// The coordinator's side.

extension JournalBatchMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}

extension JournalInspectReply {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {}
}
