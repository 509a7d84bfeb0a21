import type { AuditEvent, KeySummary } from '#contract/api/access.ts';

export type NewAuditEvent = Omit<AuditEvent, 'id'>;

/** Fields that are absent do not filter. */
export interface AuditEventQuery {
  readonly tenant?: string | undefined;
  readonly keyId?: string | undefined;
  readonly target?: string | undefined;
  /** A part of the action, matched case-insensitively. */
  readonly action?: string | undefined;
  /** True: only events with a status of 400 or more. */
  readonly failed?: boolean | undefined;
  /** Events at or after this time. */
  readonly from?: number | undefined;
  /** Events with a smaller id. */
  readonly before?: number | undefined;
  readonly limit: number;
}

/** What a single-use sign-in link grants. The code itself is never stored. */
export interface SignInCodeRow extends Pick<KeySummary, 'tenant' | 'name' | 'role'> {
  readonly hash: string;
  readonly expiresAt: number;
  /** The key that asked for the link; null for the link that a coordinator prints at its start. */
  readonly issuedBy: string | null;
  /** The API key of a login code, encrypted with that code. */
  readonly encryptedKey?: string | null;
}

export interface RepeatableRequestRow {
  readonly startedAt: number;
  /** Null until the request has succeeded. */
  readonly encryptedResponse: string | null;
}

/** The audit log, sign-ins to the web UI, and the requests that a client may repeat. */
export interface AccessLogMethods {
  /** Idempotent: an event whose request id is already stored is skipped. */
  recordAuditEvents(events: readonly NewAuditEvent[]): Promise<void>;
  /** Newest first. */
  auditEvents(query: AuditEventQuery): Promise<readonly AuditEvent[]>;
  /** Deletes the events from before this time, and all but those with the newest `keep` ids. */
  pruneAuditEvents(before: number, keep: number): Promise<void>;
  createSignInCode(code: SignInCodeRow): Promise<void>;
  /** Null if the code is unknown or had expired at `at`. */
  findSignInCode(hash: string, at: number): Promise<SignInCodeRow | null>;
  /** Deletes the code and returns it, to one caller only. Null if it is unknown or had expired at `at`. */
  takeSignInCode(hash: string, at: number): Promise<SignInCodeRow | null>;
  /**
   * Deletes the codes and browser sessions that had expired at `at`, except keys that usage records or batches refer to. The CLI's sessions
   * stay, so that a user who returns weeks later is told that the key has expired.
   */
  pruneSignIns(at: number): Promise<void>;
  /** Records a request and returns null, to one caller only; the others get its row. First deletes those that started before `since`. */
  startRequest(hash: string, at: number, since: number): Promise<RepeatableRequestRow | null>;
  /** Stores the response. Null deletes the request, so that it can start again. */
  endRequest(hash: string, encryptedResponse: string | null): Promise<void>;
}
