import GrepvineDistCore

/// The wire encoding of `JobRequest`, an array of a tag and the case's values, and of `JobReport`.
extension MsgpackWriter {
    mutating func write(_ request: JobRequest) {
        switch request {
        case .create(let specification, let id, let restarts):
            begin(jobTag: 1, values: 3)
            write(specification)
            if let id { write(id) } else { writeNil() }
            write(restarts)
        case .list: begin(jobTag: 2, values: 0)
        case .show(let id):
            begin(jobTag: 3, values: 1)
            write(id)
        case .cancel(let id):
            begin(jobTag: 4, values: 1)
            write(id)
        case .claim(let id, let worker):
            begin(jobTag: 5, values: 2)
            write(id)
            write(worker)
        case .report(let lease, let progress, let transition):
            begin(jobTag: 6, values: 5)
            write(lease)
            write(optional: progress.cursor)
            write(progress.counts)
            write(progress.errors)
            write(UInt64(transition.rawValue))
        case .cutoff: begin(jobTag: 7, values: 0)
        }
    }

    mutating func write(_ report: JobReport) {
        writeArray(count: 5)
        // Each job is nested as bytes, so that a full listing stays within the limit on values.
        writeArray(count: report.jobs.count)
        for job in report.jobs { write(binary: job.encoded()) }
        if let lease = report.lease { write(lease) } else { writeNil() }
        write(report.time)
        write(report.isNew)
        write(optional: report.cutoff?.rawValue)
    }

    private mutating func write(_ lease: JobLease) {
        writeArray(count: 3)
        write(lease.job)
        write(count: lease.part)
        write(lease.token)
    }

    private mutating func begin(jobTag: Int, values: Int) {
        writeArray(count: values + 1)
        write(jobTag)
    }
}

extension MsgpackReader {
    mutating func readJobRequest() throws(MsgpackError) -> JobRequest {
        let values = try readArrayCount() - 1
        switch (try readUInt(), values) {
        case (1, 3):
            return .create(
                try readJobSpecification(), id: try readNilIfPresent() ? nil : try readString(),
                restarts: try readBool())
        case (2, 0): return .list
        case (3, 1): return .show(try readString())
        case (4, 1): return .cancel(try readString())
        case (5, 2): return .claim(try readString(), worker: try readString())
        case (6, 5):
            let lease = try readJobLease()
            let progress = JobProgress(
                cursor: try readOptionalCount(), counts: try readJobCounts(),
                errors: try readJobErrors())
            guard let transition = Job.Transition(rawValue: try readUInt8()) else {
                throw .invalid("the transition of a part")
            }
            return .report(lease, progress, transition)
        case (7, 0): return .cutoff
        default: throw .invalid("a job request")
        }
    }

    mutating func readJobReport() throws(MsgpackError) -> JobReport {
        try enterArray(5)
        var report = JobReport(
            jobs: try readList { (reader) throws(MsgpackError) in
                try Job(decoding: try reader.readSlice())
            }, lease: try readNilIfPresent() ? nil : try readJobLease(), time: try readTime())
        report.isNew = try readBool()
        report.cutoff = try readOptionalUInt().map(HybridTimestamp.init)
        return report
    }

    private mutating func readJobLease() throws(MsgpackError) -> JobLease {
        try enterArray(3)
        return JobLease(job: try readString(), part: try readCount(), token: try readUInt())
    }
}
