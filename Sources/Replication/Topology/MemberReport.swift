import GrepvineDistCore

/// The state that a node reports to its peers (docs/design/topology.md).
package struct MemberReport: Equatable {
    var settings: MemberSettings
    /// Whether the node has a topology and all its partitions count towards quorums.
    package var isInSync: Bool
    /// Whether the node has `noeviction`, or has heard from a member with another policy.
    var knowsNonEvictingMember: Bool
    var marker: ProgressMarker
    /// See `ProgressMarkers.startedFrom`.
    var startedFrom: ProgressMarker?
    /// See `NodeFlags.values`. Sent only until the cluster has settings.
    var flagValues: [String: String]?
    /// Whether the node cannot create a log file.
    var isDiskFull = false
    var isOutOfDescriptors = false
    /// Whether the node has values on disk only, which `s3fifo` would delete.
    var hasSpilledValues = false
    /// Whether the node was absent, and does not know yet which keys are in use (rule E2).
    var lacksReads = false
}

/// Carries the sender's report, and the progress markers that it remembers of the receiver and of
/// the members that it cannot reach.
package struct MemberReportMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.memberReport

    var report: MemberReport
    var markers: [NodeID: ProgressMarker]

    private static let validReplicas: ClosedRange<UInt8> = 1...7

    private struct Flags: OptionSet {
        let rawValue: UInt16

        static let evicts = Flags(rawValue: 1)
        static let isInSync = Flags(rawValue: 2)
        static let knowsNonEvictingMember = Flags(rawValue: 4)
        static let trustsLog = Flags(rawValue: 8)
        static let hasFlagValues = Flags(rawValue: 16)
        static let evictsExpiring = Flags(rawValue: 32)
        static let isDiskFull = Flags(rawValue: 64)
        static let hasSpilledValues = Flags(rawValue: 128)
        static let lacksReads = Flags(rawValue: 256)
        static let isOutOfDescriptors = Flags(rawValue: 512)
    }

    init(_ report: MemberReport, markers: [NodeID: ProgressMarker] = [:]) {
        self.report = report
        self.markers = markers
    }

    package func encoded() -> [UInt8] {
        let settings = report.settings
        var flags: Flags = settings.eviction == .s3fifo ? .evicts : []
        if settings.eviction == .volatileS3fifo { flags.insert(.evictsExpiring) }
        if report.isInSync { flags.insert(.isInSync) }
        if report.knowsNonEvictingMember { flags.insert(.knowsNonEvictingMember) }
        if report.lacksReads { flags.insert(.lacksReads) }
        if report.startedFrom != nil { flags.insert(.trustsLog) }
        if report.flagValues != nil { flags.insert(.hasFlagValues) }
        if report.isDiskFull { flags.insert(.isDiskFull) }
        if report.isOutOfDescriptors { flags.insert(.isOutOfDescriptors) }
        if report.hasSpilledValues { flags.insert(.hasSpilledValues) }
        var body = ByteWriter(capacity: 96)
        body.write(flags.rawValue)
        body.write(min(UInt8(clamping: settings.replicas), Self.validReplicas.upperBound))
        body.write(UInt32(clamping: settings.maxValueSize))
        body.write(UInt64(clamping: settings.maxMemory ?? 0))
        for marker in [report.marker, report.startedFrom ?? ProgressMarker()] {
            body.write(marker.boot)
            body.write(marker.sequence)
        }
        if let values = report.flagValues {
            body.write(UInt8(values.count))
            for (name, value) in values.sorted(by: <) {
                body.write(uint8Prefixed: Array(name.utf8))
                body.write(uint8Prefixed: Array(value.utf8))
            }
        }
        for (member, marker) in markers.sorted(by: { $0.key < $1.key }) {
            body.write(marker, of: member)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let flags = reader.readUInt16().map(Flags.init), let replicas = reader.readUInt8(),
            let maxValueSize = reader.readUInt32(), let maxMemory = reader.readUInt64(),
            let marker = reader.readMarker(), let startedFrom = reader.readMarker(),
            Self.validReplicas.contains(replicas)
        else { return nil }
        let settings = MemberSettings(
            eviction: flags.contains(.evicts)
                ? .s3fifo : flags.contains(.evictsExpiring) ? .volatileS3fifo : .noeviction,
            maxMemory: maxMemory == 0 ? nil : Int(clamping: maxMemory),
            maxValueSize: Int(maxValueSize), replicas: Int(replicas))
        report = MemberReport(
            settings: settings, isInSync: flags.contains(.isInSync),
            knowsNonEvictingMember: flags.contains(.knowsNonEvictingMember), marker: marker,
            startedFrom: flags.contains(.trustsLog) ? startedFrom : nil)
        report.isDiskFull = flags.contains(.isDiskFull)
        report.isOutOfDescriptors = flags.contains(.isOutOfDescriptors)
        report.hasSpilledValues = flags.contains(.hasSpilledValues)
        report.lacksReads = flags.contains(.lacksReads)
        if flags.contains(.hasFlagValues) {
            guard let count = reader.readUInt8() else { return nil }
            var values: [String: String] = [:]
            for _ in 0..<count {
                guard let name = reader.readUInt8Prefixed(), let value = reader.readUInt8Prefixed()
                else { return nil }
                values[String(decoding: name, as: UTF8.self)] =
                    String(decoding: value, as: UTF8.self)
            }
            report.flagValues = values
        }
        markers = [:]
        while reader.remaining > 0 {
            guard let (member, marker) = reader.readMemberMarker() else { return nil }
            markers[member] = marker
        }
    }
}
