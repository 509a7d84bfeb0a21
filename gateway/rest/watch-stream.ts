import type { FastifyReply } from 'fastify';

import { jsonOf } from '#actors/deployment/clone-json.ts';
import type { DeploymentName } from '#actors/deployment/deployment-service.ts';
import type { EntityWatchers } from '#actors/deployment/entity-watchers.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { WatchedState } from '#contract/api/deployments.ts';
import { mayRead } from '#contract/api/owner-check.ts';
import type { EntityName } from '#store/deployments.ts';

import { denial } from '../access/permissions.ts';
import type { GatewayArgs } from '../context.ts';
import { callerOf, problemOf } from '../http/requests.ts';
import { routeNameOf } from '../http/router.ts';
import { entityEvents, event } from './entity-events.ts';
import { tenantOf } from './secret-routes.ts';

type Format = 'json' | 'encoded';

/** Each version is rendered once for all its watchers. */
const rendered = { json: new WeakMap<WatchedState, string>(), encoded: new WeakMap<WatchedState, string>() };

function render({ encoded }: WatchedState, format: Format): string {
  if (format === 'encoded') return event('state', JSON.stringify(encoded));
  try {
    const json = jsonOf(encoded, 'state');
    return event('state', json === '' ? '{}' : `{"state":${json}}`);
  } catch (error) {
    return event('skipped', JSON.stringify(problemOf(error)));
  }
}

/**
 * Responds with an entity's committed state and each newer one, as server-sent events. The key and the deployment's owner are checked
 * again before each event, and after each poll of an entity that does not change.
 */
export async function streamStates(
  args: GatewayArgs,
  watchers: EntityWatchers,
  reply: FastifyReply,
  { of, entity, format }: { readonly of: DeploymentName; readonly entity: EntityName; readonly format: Format },
): Promise<FastifyReply> {
  const { request } = reply;
  const events = entityEvents(args.host, reply, () => {});
  let sent = request.headers['last-event-id'];
  let newest: { readonly state: WatchedState; readonly owner: string } | undefined;
  let hasBegun = false;
  const failed = (error: unknown): void => events.fail(problemOf(error, request.id));

  async function send(): Promise<void> {
    const by = await callerOf(args, request);
    const refusal = denial(by, routeNameOf(request));
    if (refusal !== undefined) throw refusal;
    if (newest === undefined) return;
    const { state, owner } = newest;
    tenantOf(by, of.tenant);
    requireOwner(by, owner, `the deployment ${of.name}`, mayRead);
    // A client that already has this version gets only the headers.
    if (!hasBegun && state.version === sent) events.write(': unchanged\n\n', 0);
    hasBegun = true;
    // A slow client gets the version that is the newest when it has read the earlier one.
    if (state.version === sent || events.needsDrain) return;
    sent = state.version;
    const text = rendered[format].get(state) ?? `id: ${state.version}\n${render(state, format)}`;
    rendered[format].set(state, text);
    events.write(text, 0);
  }

  events.onRoom(() => void send().catch(failed));
  const stop = watchers.add(of, entity, {
    state(state, owner) {
      newest = { state, owner };
      send().catch(failed);
    },
    failed,
  });
  await events.over.finally(stop);
  return reply;
}
