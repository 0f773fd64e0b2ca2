import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

/// Encodes spans as an `ExportTraceServiceRequest` in OTLP's JSON format.
///
/// Names are in camel case, IDs in hexadecimal, and 64-bit integers in strings. Unset fields are
/// left out, because the Collector refuses `null`. The constant parts are literals, which need no
/// escaping.
struct OTLPEncoder {
    /// The resource attributes that all nodes of the process share.
    let resource: [String: String]

    /// Appends a request with the spans of `batches`, which are of one node and at least one.
    func encode(_ batches: [GrepvineSpanBatch], to output: inout IOBuffer) {
        var resource = resource
        resource["service.instance.id"] = batches[0].node
        resource["grepvine.cluster.name"] = batches[0].cluster
        output.append(#"{"resourceSpans":[{"resource":{"attributes":"#)
        Self.append(resource.mapValues(GrepvineSpanAttribute.string), to: &output)
        output.append(#"},"scopeSpans":[{"scope":{"name":"grepvine"},"spans":["#)
        var isFirst = true
        for batch in batches {
            for span in batch.makeSpans() {
                if !isFirst { output.append(UInt8(ascii: ",")) }
                isFirst = false
                Self.append(span, to: &output)
            }
        }
        output.append("]}]}]}")
    }

    private static func append(_ span: GrepvineFinishedSpan, to output: inout IOBuffer) {
        output.append(#"{"traceId":""#)
        append(hex: UInt64(truncatingIfNeeded: span.traceID >> 64), to: &output)
        append(hex: UInt64(truncatingIfNeeded: span.traceID), to: &output)
        output.append(#"","spanId":""#)
        append(hex: span.spanID, to: &output)
        if let parent = span.parentSpanID {
            output.append(#"","parentSpanId":""#)
            append(hex: parent, to: &output)
        }
        output.append(#"","name":""#)
        append(escaping: span.name, to: &output)
        output.append(#"","kind":"#)
        output.append(decimal: Int64(span.kind.rawValue))
        output.append(#","startTimeUnixNano":""#)
        output.append(decimal: span.startTime)
        output.append(#"","endTimeUnixNano":""#)
        output.append(decimal: span.endTime)
        output.append(UInt8(ascii: "\""))
        if !span.attributes.isEmpty {
            output.append(#","attributes":"#)
            append(span.attributes, to: &output)
        }
        if span.isError { output.append(#","status":{"code":2}"#) }
        output.append(UInt8(ascii: "}"))
    }

    /// Appends an array of `KeyValue`. `attributes` must not be empty.
    private static func append(
        _ attributes: [String: GrepvineSpanAttribute], to output: inout IOBuffer
    ) {
        var separator = UInt8(ascii: "[")
        for (name, value) in attributes {
            output.append(separator)
            separator = UInt8(ascii: ",")
            output.append(#"{"key":""#)
            append(escaping: name, to: &output)
            switch value {
            case .string(let text):
                output.append(#"","value":{"stringValue":""#)
                append(escaping: text, to: &output)
            case .integer(let number):
                output.append(#"","value":{"intValue":""#)
                output.append(decimal: Int64(number))
            }
            output.append(#""}}"#)
        }
        output.append(UInt8(ascii: "]"))
    }

    private static func append(escaping text: String, to output: inout IOBuffer) {
        var text = text
        // The result says whether the bytes are UTF-8, which those of a string are.
        _ = text.withUTF8 { output.append(escapingJSON: UnsafeRawBufferPointer($0)) }
    }

    private static func append(hex number: UInt64, to output: inout IOBuffer) {
        let digits = output.prepare(16)
        for index in 0..<16 {
            let digit = UInt8(truncatingIfNeeded: number &>> UInt64(60 - 4 * index)) & 15
            digits[index] = digit &+ (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
        }
        output.commit(16)
    }
}
