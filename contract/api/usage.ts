/** What one key used of one model, as `/api/usage` answers it. */
export interface UsageReport {
  readonly tenant: string;
  /** The key's id; `audits` where the grid used the model itself. */
  readonly apiKey: string;
  /** Null where there is no such key. */
  readonly keyName: string | null;
  readonly model: string;
  readonly requests: number;
  readonly promptTokens: number;
  readonly completionTokens: number;
}

/** Who it was, in words: the grid has a share of all answers computed again, and keeps account of that too. */
export function userOf({ apiKey, keyName }: Pick<UsageReport, 'apiKey' | 'keyName'>): string {
  return keyName ?? (apiKey === 'audits' ? 'completion audits by the grid' : apiKey);
}
