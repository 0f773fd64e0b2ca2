package import GrepvineDistCore

extension MemberStatus {
    /// `ok` if the member's clock offset is within the tolerated skew (rule V3), otherwise the
    /// signed offset, such as `+3600.0s`.
    package var clockText: String? {
        guard let clockOffset else { return nil }
        let tenths = clockOffset.wholeMilliseconds / 100
        guard tenths.magnitude > 5 else { return "ok" }
        return (tenths < 0 ? "-" : "+") + "\(tenths.magnitude / 10).\(tenths.magnitude % 10)s"
    }
}
