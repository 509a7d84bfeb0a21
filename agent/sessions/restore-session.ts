import path from 'node:path';

import { fetchTree } from '#agent/bundle/extract-tree.ts';
import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Layer, PreparedAttempt, PreparedSession } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { UNLIMITED_OUTPUT_MIB } from '#contract/exec/workspace.ts';
import { type Body, MIB } from '#contract/primitives.ts';

import { restoreWorkspace } from './workspace/restore-workspace.ts';
import type { WorkspaceUpload } from './workspace/workspace-upload.ts';
import { createWorkspace } from './workspace/workspace.ts';

const RESTARTED = 'corpgrid: the session starts again with its last saved files; later changes and its memory are lost\n';

export interface RestoredSession extends Omit<PreparedSession, 'save'> {
  readonly restored: Layer | undefined;
  /** The limit of the result. */
  readonly maxBytes?: number;
  /** The user has not restricted the outputs, so a file that a result cannot hold does not fail the session. */
  readonly savesAll?: boolean;
}

interface AttemptParts extends Pick<PreparedSession, 'possibleLosses'>, Pick<PreparedAttempt, 'log'> {
  readonly folder: string;
  readonly transfer: Transfer;
  readonly now: () => number;
  /** A batch scheduler's signal may have ended the program, which then runs again. */
  readonly mayDiscardResult: boolean;
  readonly workspaceUpload: WorkspaceUpload;
}

/** Returns the function that fetches a session's saved files, once its inputs are known. */
export function sessionRestorer(
  { process, checkpoint, limits }: AttemptSpec,
  user: Omit<PreparedSession, 'save' | 'possibleLosses'>,
  parts: AttemptParts,
): (layers: readonly Layer[]) => Promise<RestoredSession> {
  const order = process?.session?.workspace;
  const patterns = process?.outputs ?? [];
  const session = { ...user, possibleLosses: parts.possibleLosses };
  return async (layers) => {
    if (order?.isRestart === true || checkpoint?.from !== undefined) parts.log?.('stderr', Buffer.from(RESTARTED));
    if (order === undefined) return { ...session, restored: checkpoint?.from && (await restoreOutputs(checkpoint.from, parts)) };
    const restored = await restoreWorkspace(order, layers, parts);
    const maxBytes = Math.min(order.maxBytes, limits.outputMiB * MIB);
    const savesAll = limits.outputMiB === UNLIMITED_OUTPUT_MIB && patterns.join() === '.';
    const outputs = { patterns, maxBytes, areAll: savesAll && !parts.mayDiscardResult };
    const workspace = createWorkspace({ ...parts, order, restored, layers, outputs, upload: parts.workspaceUpload });
    return { ...session, restored: restored.layer, workspace, maxBytes, savesAll };
  };
}

/** With a coordinator or an agent of version 0.3.0, a session saves a file set of its outputs (legacy/saved-outputs.ts). */
async function restoreOutputs(body: Body, { folder: parent, transfer, now }: AttemptParts): Promise<Layer> {
  const folder = path.join(parent, 'restored');
  const entries = await fetchTree({ body, listed: null }, folder, transfer);
  const time = 1_000 * now();
  return { folder, entries, snapshot: await FileSnapshot.take(folder, entries), isOwn: true, timeOf: () => time };
}
