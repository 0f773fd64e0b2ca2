/// The components that handle the messages of the change feed.
extension JournalSubscribeMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.journalService.subscribe(self, as: .init(envelope), &node.context, &node.replica)
    }
}

extension JournalCreditMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.journalService.grant(self, to: .init(envelope), &node.context)
    }
}

extension JournalCancelMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.journalService.cancel(.init(envelope), &node.context)
    }
}

extension JournalInspectMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let reply = node.journalService.inspect(self, &node.context, node.replica)
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
    }
}

extension JournalProbeMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let verified = node.antiEntropy.peerStates.mapValues(\.verifiedAt)
        guard let reply = node.journalService.probe(self, verified, node.context, node.replica)
        else { return }
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
        if node.journalService.takeDueComparison(for: self, node.context) {
            node.antiEntropy.compareNow(&node.context)
        }
    }
}

extension JournalActivationMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.journalService.activate(for: remaining, &node.context, &node.replica)
    }
}

// The coordinator's side.

extension JournalBatchMessage {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.feeds.recipient(of: envelope.request)?.receive(self, envelope, &node.context)
    }
}

extension JournalProbeReply {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.feeds.recipient(of: envelope.request)?.receive(self, envelope)
    }
}

extension JournalInspectReply {
    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.feeds.recipient(of: envelope.request)?.inspection?.receive(self, envelope)
    }
}
