import { defineEntity, p } from '@mikro-orm/core';

/** A piece of an attempt's stdout or stderr. `attempt` is the sequence number of its fence, and `start` its offset in the stream. */
export const AttemptLog = defineEntity({
  name: 'AttemptLog',
  tableName: 'attempt_logs',
  properties: {
    id: p.bigint('number').primary().generated('identity'),
    job: p.uuid().fieldName('job_id'),
    index: p.integer().fieldName('shard_index'),
    attempt: p.bigint('number'),
    device: p.text(),
    stream: p.text(),
    start: p.bigint('number'),
    bytes: p.blob(),
  },
  indexes: [{ name: 'attempt_logs_arrival', properties: ['job', 'id'] }],
  uniques: [{ name: 'attempt_logs_position', properties: ['job', 'index', 'attempt', 'stream', 'start'] }],
});

/** The progress and resource usage that an attempt's agent reported last. */
export const AttemptReport = defineEntity({
  name: 'AttemptReport',
  tableName: 'attempt_reports',
  properties: {
    jobId: p.uuid().primary(),
    shardIndex: p.integer().primary(),
    attempt: p.bigint('number').primary(),
    device: p.text(),
    progress: p.double().nullable(),
    exitCode: p.smallint().nullable(),
    seconds: p.double().nullable(),
    peakMemoryBytes: p.bigint('number').nullable(),
    /** The hash and size of the file set of the declared outputs that a failed attempt left. */
    failedFiles: p.json().nullable(),
    /** What the sandbox observed of the command. A shard that takes an earlier job's result has a copy. */
    record: p.json().nullable(),
  },
  indexes: [
    {
      name: 'attempt_reports_failed_files',
      expression: `create index attempt_reports_failed_files on attempt_reports ((failed_files ->> 'sha256')) where failed_files is not null`,
    },
  ],
});
