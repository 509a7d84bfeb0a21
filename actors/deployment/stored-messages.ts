import type { Retried } from '#contract/api/deployments.ts';
import { MAX_MAILBOX } from '#contract/deployments/limits.ts';
import { GridError } from '#runtime/errors.ts';
import type { MessageRow } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { Resolution, RetryPosition } from './deployment.protocol.ts';
import { type ActiveEntity, nameOf } from './mailboxes.ts';

/**
 * Moves stored messages into the mailboxes: those that were queued before a restart, timers that are due, and those that were set aside
 * after repeated crashes.
 */

const PAGE_MESSAGES = 1_000;
/** Unlike the mailboxes, messages that were set aside have no limit on their total size. */
const SET_ASIDE_PAGE = 200;

export async function loadMailboxes({ args, changes, mailboxes }: DeploymentParts): Promise<void> {
  for (let after = 0; ;) {
    const rows = await args.services.store.deploymentMessages(changes.owner, { which: 'queued', after, limit: PAGE_MESSAGES });
    for (const row of rows) mailboxes.pushStored(row, true);
    if (rows.length < PAGE_MESSAGES) return;
    after = rows.at(-1)?.number ?? after;
  }
}

/** Call it before reported turns are applied, which may cancel these timers. */
export async function fireTimers({ args, changes, context, mailboxes }: DeploymentParts): Promise<void> {
  if (changes.nextDueAt > context.clock.wall() || !mailboxes.hasRoom(0.5, PAGE_MESSAGES, 0)) return;
  const rows = await args.services.store.deploymentMessages(changes.owner, { which: 'timers', limit: PAGE_MESSAGES });
  const at = context.clock.wall();
  const due = rows.filter(({ dueAt }) => dueAt !== null && dueAt <= at);
  for (const row of due) {
    changes.remove(row);
    mailboxes.pushStored(changes.add({ ...row, dueAt: null }));
  }
  changes.nextDueAt = due.length === PAGE_MESSAGES ? 0 : (rows[due.length]?.dueAt ?? Infinity);
}

/**
 * Puts a message that was set aside back into its mailbox. A message that is retried keeps the id of its turn, and so its asks and steps.
 */
function queueAgain({ changes, mailboxes }: DeploymentParts, row: MessageRow, isForced?: true): void {
  const retried = { ...row, crashes: 0, timer: null, failingSince: null, error: null };
  changes.update(retried);
  mailboxes.pushStored(retried, true, isForced);
}

/** Discards a message that is still in its mailbox after a crash. Returns false if there is none with this number. */
export async function discardRetried(
  { args, changes, mailboxes }: DeploymentParts,
  number: number,
  abandon: (entity: ActiveEntity) => void,
): Promise<boolean> {
  const [row] = await args.services.store.deploymentMessages(changes.owner, { which: 'queued', after: number - 1, limit: 1 });
  const entity = row && mailboxes.find(row);
  if (row?.number !== number || row.crashes === 0 || entity?.queue[0]?.row?.number !== number) return false;
  abandon(entity);
  mailboxes.take(entity, 0);
  mailboxes.release(entity);
  changes.remove(row);
  return true;
}

/** @throws GridError NOT_FOUND */
export async function resolveSetAside(parts: DeploymentParts, number: number, action: Resolution): Promise<void> {
  const { args, changes } = parts;
  const [row] = await args.services.store.deploymentMessages(changes.owner, { which: 'set-aside', after: number - 1, limit: 1 });
  if (row?.number !== number) {
    throw new GridError('NOT_FOUND', `no message ${number} is set aside`, {
      fix: `\`corpgrid deployments show ${changes.row.name}\` lists them`,
    });
  }
  if (action === 'discard') changes.remove(row);
  else queueAgain(parts, row, action === 'force' || undefined);
}

export async function retryPage(parts: DeploymentParts, position: RetryPosition): Promise<Retried & { next: RetryPosition | null }> {
  const { args, changes, mailboxes } = parts;
  const query = { which: 'set-aside', after: position.after, limit: SET_ASIDE_PAGE } as const;
  const rows = await args.services.store.deploymentMessages(changes.owner, query);
  const full = new Set(position.full);
  let retried = 0;
  for (const row of rows) {
    if ((mailboxes.find(row)?.queue.length ?? 0) >= MAX_MAILBOX || !mailboxes.hasRoom(0.5, 1, row.payload.length)) full.add(nameOf(row));
    if (full.has(nameOf(row))) continue;
    queueAgain(parts, row);
    retried += 1;
  }
  const last = rows[SET_ASIDE_PAGE - 1];
  return { retried, left: rows.length - retried, next: last === undefined ? null : { after: last.number, full: [...full] } };
}
