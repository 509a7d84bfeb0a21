import { atLevelOne } from '#actors/generation/legacy/older-work.ts';
import type { AgentVersions, FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';

/** How requests are served while some of a model's devices have older agents. */

/** Listed among the ignored fields of a response that may have lost spaces. */
export const EXACT_TEXT = 'exact_text';

interface AdaptedRequest {
  readonly request: GenerationRequest;
  /** The devices that get the request only if no other can take it. */
  readonly lastResorts: readonly string[];
  /** The request has lost something, because too few newer agents exist for its quorum. */
  readonly isDowngraded: boolean;
}

/** The devices that may delete spaces from the model's text. */
export function losingSpaces({ replyAgents, keepsSpaces }: FoundModel): readonly string[] {
  return keepsSpaces === true ? [] : (replyAgents?.older ?? []);
}

/** Whether the quorum cannot be reached without an older agent. */
function needsOlderAgent(versions: AgentVersions | undefined, quorum: number): boolean {
  return versions !== undefined && versions.older.length > 0 && quorum > versions.newerCount;
}

/** The request in the newest form that enough of the model's agents understand. */
export function adaptToOlderAgents(asked: GenerationRequest, found: FoundModel, quorum: number): AdaptedRequest {
  const { agents, replyAgents } = found;
  const lowered = needsOlderAgent(agents, quorum) ? atLevelOne(asked) : null;
  if (lowered !== null) return { request: lowered, lastResorts: [], isDowngraded: true };
  // If older agents give the same text, they should be able to serve, continue and audit the request.
  const olderGiveSameText = found.keepsSpaces === true && (replyAgents?.older.length ?? 0) > 0;
  if (!olderGiveSameText && !needsOlderAgent(replyAgents, quorum))
    return { request: { ...asked, replyRevision: 2 }, lastResorts: losingSpaces(found), isDowngraded: false };
  return { request: asked, lastResorts: asked.chatRevision === undefined ? [] : (agents?.older ?? []), isDowngraded: !olderGiveSameText };
}
