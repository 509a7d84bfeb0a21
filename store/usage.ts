/** The usage of one completion, or of several with the same outcome in the same second. A merged row has the id and time of the first. */
export interface UsageRow {
  readonly id: string;
  readonly tenant: string;
  readonly apiKey: string;
  readonly model: string;
  readonly device: string | null;
  /** The number of completions in this row. */
  readonly requests: number;
  readonly promptTokens: number;
  readonly completionTokens: number;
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
