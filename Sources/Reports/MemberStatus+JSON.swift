package import GrepvineDistCore
package import GrepvineJSON

extension MemberStatus {
    /// `ok` if the member's clock offset is within the tolerated skew (rule V3), otherwise the
    /// signed offset, such as `+3600.0s`.
    package var clockText: String? {
        guard let clockOffset else { return nil }
        let tenths = clockOffset.wholeMilliseconds / 100
        guard tenths.magnitude > 5 else { return "ok" }
        return (tenths < 0 ? "-" : "+") + "\(tenths.magnitude / 10).\(tenths.magnitude % 10)s"
    }

    package func write(to json: inout JSONWriter) {
        json.member("name", name)
        json.member("id", "\(id)")
        json.member("state", liveness.rawValue)
        json.member("address", "\(address)")
        json.member("respPort", respPort)
        json.member("httpPort", httpPort)
        json.member("zone", zone)
        json.member("incarnation", incarnation)
        json.member("bootEpoch", bootEpoch)
        json.member("partitions", ownedPartitions)
        json.member("recovering", recoveringPartitions)
        json.member("suspectedBy", accusers)
        json.member("roundTripMicros", micros(roundTripTime))
        json.member("callMicros", micros(requestLatency))
        json.member("avoided", isAvoided)
        json.member("clockOffsetMillis", clockOffset?.wholeMilliseconds)
        json.array("protocols") { json in
            json.value(Int(protocolVersions.lowerBound))
            json.value(Int(protocolVersions.upperBound))
        }
    }

    private func micros(_ time: Duration?) -> Int64? {
        time.map { $0.wholeNanoseconds / 1000 }
    }
}

extension KeyPlacement {
    /// The output of `grepvine explain --json` and `/v1/explain`.
    package var json: String {
        JSONWriter.line { json in
            json.member("key", data: key.bytes)
            json.member("slot", slot.number)
            json.member("partition", partition.number)
            json.member("epoch", epoch)
            json.member("route", route)
            json.objects("owners", of: owners) { $1.write(to: &$0) }
        }
    }
}
