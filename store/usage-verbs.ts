/** An entry about one answer, or about several that ended alike within the same second: then it has the id and the time of the first. */
export interface UsageRow {
  readonly id: string;
  readonly tenant: string;
  readonly apiKey: string;
  readonly model: string;
  readonly device: string | null;
  /** How many answers. */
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

export interface UsageSum {
  readonly tenant: string;
  readonly apiKey: string;
  readonly model: string;
  readonly requests: number;
  readonly promptTokens: number;
  readonly completionTokens: number;
}

/** What answers of models cost whom. */
export interface UsageVerbs {
  /** Each id once, however often it comes: of entries that differ the one with most tokens. */
  recordUsage(usage: readonly UsageRow[]): Promise<void>;
  /** Sums by tenant, key and model, of times from `from` to before `to`, exact to the second; of one tenant or key, or of all when null. */
  usageSums(query: UsageQuery): Promise<readonly UsageSum[]>;
}
