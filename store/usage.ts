import type { UsageReport } from '#contract/api/usage.ts';

/** The usage of one completion, or of several with the same outcome in the same second. A merged row has the id and time of the first. */
export interface UsageRow extends Pick<UsageReport, 'tenant' | 'apiKey' | 'model' | 'promptTokens' | 'completionTokens'> {
  readonly id: string;
  readonly device: string | null;
  /** The number of completions in this row. */
  readonly requests: number;
  readonly outcome: string;
  readonly at: number;
}

export interface UsageQuery {
  readonly tenant: string | null;
  readonly apiKey: string | null;
  readonly from: number;
  readonly to: number;
}

export type UsageSum = Omit<UsageRow, 'id' | 'device' | 'outcome' | 'at'>;

/** The token usage of completions, by tenant and key. */
export interface UsageMethods {
  /** Idempotent. Of several entries with the same id, the one with the most tokens is kept. */
  recordUsage(usage: readonly UsageRow[]): Promise<void>;
  /** Sums by tenant, key and model, from `from` up to but excluding `to`, exact to the second. A null tenant or key means all. */
  usageSums(query: UsageQuery): Promise<readonly UsageSum[]>;
}
