// Bridges from the hooks to swift-log, swift-metrics and swift-distributed-tracing.
//
// This package does not depend on those libraries, so its build only checks the syntax of the
// bridges. The article "Logs, metrics and traces" names the versions that were checked.

import Grepvine

func printWarnings(_ configuration: inout GrepvineClientConfiguration) {
    configuration.name = "checkout"
    configuration.hooks.logger = GrepvineLogger(minimum: .warning) { print($0) }
}

#if canImport(Logging) && canImport(Metrics) && canImport(Tracing)
    import Logging

    func makeLogBridge(_ logger: Logger) -> GrepvineLogger {
        GrepvineLogger { level in
            convert(level) >= logger.logLevel
        } log: { event in
            var metadata: Logger.Metadata = ["grepvine.source": .string(event.source)]
            for field in event.fields { metadata[field.name] = .string(field.value) }
            logger.log(level: convert(event.level), "\(event.name)", metadata: metadata)
        }
    }

    func convert(_ level: GrepvineLogEvent.Level) -> Logger.Level {
        switch level {
        case .debug: .debug
        case .info: .info
        case .warning: .warning
        default: .error
        }
    }

    import Metrics

    struct MetricsBridge: GrepvineMetricsRecorder {
        func makeCounter(_ name: String, labels: [(String, String)]) -> @Sendable (Int64) -> Void {
            let counter = Counter(label: name, dimensions: labels)
            return { counter.increment(by: $0) }
        }

        func makeGauge(_ name: String, labels: [(String, String)]) -> @Sendable (Double) -> Void {
            let gauge = Gauge(label: name, dimensions: labels)
            return { gauge.record($0) }
        }

        func makeTimer(_ name: String, labels: [(String, String)]) -> @Sendable (Duration) -> Void {
            let timer = Metrics.Timer(label: name, dimensions: labels)
            return { timer.record(duration: $0) }
        }
    }

    import Tracing

    struct TracingBridge: GrepvineTracer {
        func startSpan(_ name: String) -> (any GrepvineSpan)? {
            SpanBridge(span: InstrumentationSystem.tracer.startSpan(name, ofKind: .client))
        }
    }

    struct SpanBridge: GrepvineSpan {
        let span: any Tracing.Span

        var traceParent: String? {
            var header: String?
            InstrumentationSystem.instrument.inject(
                span.context, into: &header, using: TraceParentInjector())
            return header
        }

        func end(attributes: [String: GrepvineSpanAttribute]) {
            for (name, value) in attributes {
                switch value {
                case .string(let text): span.attributes[name] = text
                case .integer(let number): span.attributes[name] = number
                @unknown default: break
                }
            }
            if attributes["error.type"] != nil { span.setStatus(SpanStatus(code: .error)) }
            span.end()
        }
    }

    struct TraceParentInjector: Injector {
        func inject(_ value: String, forKey key: String, into header: inout String?) {
            if key == "traceparent" { header = value }
        }
    }

    func connectBridges(_ configuration: inout GrepvineClientConfiguration, logger: Logger) {
        configuration.hooks.logger = makeLogBridge(logger)
        configuration.hooks.metrics = MetricsBridge()
        configuration.hooks.tracer = TracingBridge()
    }
#endif
