import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Layer, PreparedAttempt, PreparedSession } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { UNLIMITED_OUTPUT_MIB, type WorkspaceOrder } from '#contract/exec/workspace.ts';
import { MIB } from '#contract/primitives.ts';

import { restoreWorkspace } from './workspace/restore-workspace.ts';
import type { WorkspaceUpload } from './workspace/workspace-upload.ts';
import { createWorkspace } from './workspace/workspace.ts';

const RESTARTED = 'corpgrid: the session starts again with its last saved files; later changes and its memory are lost\n';

export interface RestoredSession extends PreparedSession {
  readonly restored: Layer | undefined;
  /** The limit of the result. */
  readonly maxBytes: number;
  /** The user has not restricted the outputs, so a file that a result cannot hold does not fail the session. */
  readonly savesAll: boolean;
}

interface AttemptParts extends Pick<PreparedAttempt, 'log'> {
  readonly folder: string;
  readonly transfer: Transfer;
  readonly now: () => number;
  /** A batch scheduler's signal may have ended the program, which then runs again. */
  readonly mayDiscardResult: boolean;
  /** A number that grows whenever the grid may have missed a save, which is then made again. */
  readonly possibleLosses: () => number;
  readonly workspaceUpload: WorkspaceUpload;
}

/** Returns the function that fetches a session's saved files, once its inputs are known. */
export function sessionRestorer(
  { process, limits }: AttemptSpec,
  order: WorkspaceOrder,
  user: Omit<PreparedSession, 'workspace'>,
  parts: AttemptParts,
): (layers: readonly Layer[]) => Promise<RestoredSession> {
  const patterns = process?.outputs ?? [];
  return async (layers) => {
    if (order.isRestart) parts.log?.('stderr', Buffer.from(RESTARTED));
    const restored = await restoreWorkspace(order, layers, parts);
    const maxBytes = Math.min(order.maxBytes, limits.outputMiB * MIB);
    const savesAll = limits.outputMiB === UNLIMITED_OUTPUT_MIB && patterns.join() === '.';
    const outputs = { patterns, maxBytes, areAll: savesAll && !parts.mayDiscardResult };
    const workspace = createWorkspace({ ...parts, order, restored, layers, outputs, upload: parts.workspaceUpload });
    return { ...user, restored: restored.layer, workspace, maxBytes, savesAll };
  };
}
