import type { AttemptReportMessage } from '#contract/agent/attempt-report.ts';

/** Versions up to 0.2.0 refuse a usage with any other field than these, both on the link and in the journal. */
export function withBasicUsage(report: AttemptReportMessage): AttemptReportMessage {
  if (report.usage === undefined) return report;
  const { exitCode, seconds, peakMemoryBytes } = report.usage;
  return { ...report, usage: { exitCode, seconds, peakMemoryBytes } };
}
