import type { FastifyReply } from 'fastify';

import { jsonOf } from '#actors/deployment/clone-json.ts';
import type { DeploymentName } from '#actors/deployment/deployment-service.ts';
import { type FollowedCall, followParts } from '#actors/deployment/follow-parts.ts';
import type { CallOutcomes } from '#contract/api/deployments.ts';

import type { GatewayArgs } from '../context.ts';
import { problemOf } from '../http/requests.ts';
import { entityEvents, event } from './entity-events.ts';

/**
 * Responds to one call of an entity with the server-sent events `part` and `restart`, and at last `reply` or `error`. For a call that
 * `isEncoded`, a part is an encoded value, and `reply` has the whole outcome.
 */
export async function streamCall(
  { deployments, host, services }: GatewayArgs,
  reply: FastifyReply,
  of: DeploymentName,
  call: Omit<FollowedCall, 'listener' | 'signal'> & { readonly isEncoded: boolean },
  /** @throws if the call has not ended */
  outcomeOf: (answer: CallOutcomes) => CallOutcomes['outcomes'][number],
): Promise<FastifyReply> {
  const requestId = reply.request.id;
  const left = new AbortController();
  const events = entityEvents(host, reply, () => left.abort());
  // A machine's JSON may have line breaks, which would end the event.
  const dataOf = (part: string): string => JSON.stringify(call.isEncoded ? part : JSON.parse(jsonOf(part, 'part') || 'null'));
  const listener = {
    part: (value: string, position: string) => events.write(`id: ${position}\n${event('part', dataOf(value))}`, 0),
    restart: () => events.write(`id\n${event('restart', '{}')}`, 0),
  };
  try {
    const outcome = outcomeOf(await followParts(deployments, of, { ...call, listener, signal: left.signal }));
    if (call.isEncoded) events.end(event('reply', JSON.stringify(outcome)));
    else if (outcome.error === undefined) events.end(event('reply', JSON.stringify({ reply: outcome.reply })));
    else events.fail({ ...outcome.error, requestId });
  } catch (error) {
    const problem = problemOf(error, requestId);
    if (problem.code === 'INTERNAL') services.log.error({ requestId, error }, 'a streamed call of an entity failed');
    events.fail(problem);
  }
  await events.over;
  return reply;
}
