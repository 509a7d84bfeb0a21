import type { CallOutcomes, PartListener } from '#contract/api/deployments.ts';

import { ASK, deploymentId, type DeploymentName, type DeploymentService } from './deployment-service.ts';
import type { PartsOrder, PartsPage } from './deployment.protocol.ts';

const POLL_MS = 5_000;

export interface FollowedCall extends Pick<PartsOrder, 'kind' | 'id' | 'key'> {
  /** The position of the last part that the listener received in an earlier request. */
  readonly position: string | undefined;
  /** Makes the call, with `key`. */
  readonly send: () => Promise<CallOutcomes>;
  readonly listener: PartListener;
  /** The listener has left. The turn goes on. */
  readonly signal: AbortSignal;
}

/**
 * Makes a call, and passes on the values that its turn streams (parts) meanwhile. If it returns a reply, the parts since the last `restart`
 * are exactly those of the committed turn, or there are none.
 */
export async function followParts(deployments: DeploymentService, of: DeploymentName, call: FollowedCall): Promise<CallOutcomes> {
  const { kind, id, key, position, listener, signal } = call;
  const [, knownRun = null, count = 0] = /^(\w+)\.(\d{1,15})$/.exec(position ?? '') ?? [];
  /** `from` exceeds `sent` once parts were dropped before they were read. */
  const at = { run: knownRun, from: Number(count), sent: Number(count), hasEnded: false };
  /** Null: the deployment is missing or restarting, which the call reports. */
  const poll = (waitMs: number): Promise<PartsPage | null> =>
    deployments
      .routes(deploymentId(of))
      .parts({ kind, id, key, run: at.run, from: at.from, waitMs }, { timeoutMs: waitMs + ASK.timeoutMs })
      .catch(() => null);

  function take({ run, first, values }: PartsPage): void {
    if (run === null) return;
    if (run !== at.run && at.sent > 0) listener.restart();
    if (run !== at.run) at.sent = 0;
    if (first === at.sent) for (const value of values) listener.part(value, `${run}.${(at.sent += 1)}`);
    at.run = run;
    at.from = first + values.length;
  }

  // Racing each poll against the pending call would keep every page in memory, so the polls run in a loop of their own.
  async function follow(): Promise<void> {
    for (let page; (page = await poll(POLL_MS)) !== null && !at.hasEnded && !signal.aborted;) take(page);
  }

  // The deployment keeps parts only for a listener, so the first poll precedes the call.
  const following = follow();
  const answered = call.send().finally(() => void (at.hasEnded = true));
  const answer = await Promise.race([answered, following.then(() => answered)]);
  const last = await poll(0);
  if (last !== null) take(last);
  const [outcome] = answer.outcomes;
  if (outcome === undefined || outcome.error !== undefined) return answer;
  const isComplete = at.sent === (outcome.parts ?? 0) && (at.sent === 0 || last?.run === at.run);
  if (!isComplete) listener.restart();
  return answer;
}
