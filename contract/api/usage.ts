/** One key's usage of one model, as `/api/usage` returns it. */
export interface UsageReport {
  readonly tenant: string;
  /** The key's id, or `audits` for the grid's own use of the model. */
  readonly apiKey: string;
  /** Null where there is no such key. */
  readonly keyName: string | null;
  readonly model: string;
  readonly requests: number;
  readonly promptTokens: number;
  readonly completionTokens: number;
}

/** Null: no limit. Months are UTC. */
export interface KeyLimits {
  readonly requestsPerMinute: number | null;
  readonly tokensPerMinute: number | null;
  readonly monthlyTokens: number | null;
}

/** A display name for the key. The grid's own audits of completions are accounted too. */
export function userOf({ apiKey, keyName }: Pick<UsageReport, 'apiKey' | 'keyName'>): string {
  return keyName ?? (apiKey === 'audits' ? 'completion audits by the grid' : apiKey);
}
