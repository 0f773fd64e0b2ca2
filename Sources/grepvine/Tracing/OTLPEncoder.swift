import GrepvineDistCore
import GrepvineJSON
import GrepvineNodeCore

/// Encodes spans as an `ExportTraceServiceRequest` in OTLP's JSON format.
///
/// Names are in camel case, IDs in hexadecimal, and 64-bit integers in strings. Unset fields are
/// left out, because the Collector refuses `null`.
struct OTLPEncoder {
    /// The resource attributes that all nodes of the process share.
    let resource: [String: String]

    /// Appends a request with the spans of `batches`, which are of one node and at least one.
    func encode(_ batches: [GrepvineSpanBatch], to output: inout [UInt8]) {
        var resource = resource
        resource["service.instance.id"] = batches[0].node
        resource["grepvine.cluster.name"] = batches[0].cluster
        JSONWriter.append(to: &output) { json in
            json.object {
                $0.objects("resourceSpans", of: [resource]) { json, resource in
                    json.object("resource") {
                        Self.write(resource.mapValues(GrepvineSpanAttribute.string), to: &$0)
                    }
                    json.objects("scopeSpans", of: [batches]) { json, batches in
                        json.object("scope") { $0.member("name", "grepvine") }
                        json.objects("spans", of: batches.lazy.flatMap { $0.makeSpans() }) {
                            Self.write($1, to: &$0)
                        }
                    }
                }
            }
        }
    }

    private static func write(_ span: GrepvineFinishedSpan, to json: inout JSONWriter) {
        let high = UInt64(span.traceID >> 64)
        let low = UInt64(truncatingIfNeeded: span.traceID)
        json.member("traceId", high.hexadecimal + low.hexadecimal)
        json.member("spanId", span.spanID.hexadecimal)
        if let parent = span.parentSpanID { json.member("parentSpanId", parent.hexadecimal) }
        json.member("name", span.name)
        json.member("kind", Int(span.kind.rawValue))
        json.member("startTimeUnixNano", String(span.startTime))
        json.member("endTimeUnixNano", String(span.endTime))
        if !span.attributes.isEmpty { write(span.attributes, to: &json) }
        if span.isError { json.object("status") { $0.member("code", 2) } }
    }

    private static func write(
        _ attributes: [String: GrepvineSpanAttribute], to json: inout JSONWriter
    ) {
        json.objects("attributes", of: attributes) { json, attribute in
            json.member("key", attribute.key)
            json.object("value") {
                switch attribute.value {
                case .string(let text): $0.member("stringValue", text)
                case .integer(let number): $0.member("intValue", String(number))
                }
            }
        }
    }
}
