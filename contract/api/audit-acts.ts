import type { AuditEvent } from './access.ts';

/** The audit log in words. The words are made when the log is read, and may change between releases: programs use `event`. */

export const ACT_KINDS = ['jobs', 'devices', 'models', 'access', 'settings'] as const;
export type ActKind = (typeof ACT_KINDS)[number];

/** Reads as `who`, `did`, `name` and `rest`, as in “ann | made the device | desk-7 | a builder”. */
export interface AuditAct {
  readonly kind: ActKind;
  readonly who: string;
  readonly did: string;
  /** The name of what was changed, at that time if it was recorded; otherwise its current name, or the beginning of its id. */
  readonly name: string | null;
  readonly rest: string;
  /** The job or device of that name, if it still exists. */
  readonly link: { readonly to: 'job' | 'device'; readonly id: string } | null;
  /** The settings of a successful request, or why the request failed. */
  readonly details: string;
  readonly event: AuditEvent;
}

export interface AuditActsPage {
  /** Newest first. There may be fewer than the limit although older ones exist, because a request searches only a part of the log. */
  readonly acts: readonly AuditAct[];
  /** Continues the search; null at the end of the log. */
  readonly before: number | null;
}

/** The sentence for an audit event, without `who`. */
export function actText({ did, name, rest }: Pick<AuditAct, 'did' | 'name' | 'rest'>): string {
  return [did, name, rest].filter(Boolean).join(' ');
}
