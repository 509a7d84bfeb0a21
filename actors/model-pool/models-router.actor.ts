import { answerWhenDone } from '#actors/answer-when-done.ts';
import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import { IMAGE_INPUTS } from '#contract/inference/chat-image.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { abilitiesFrom } from '#contract/inference/server-abilities.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { childId } from './child-id.ts';
import type { FoundModels } from './found-models.ts';
import { ModelsProtocol, type FoundModel, type ModelPoolRef, type ModelsRef } from './model-pool.protocol.ts';
import { mergedReport } from './pool-choice.ts';
import { poolRouterActor } from './pool-router.actor.ts';
import { joinVariants, withLargestContext } from './server-variants.ts';

export interface ModelsRouterArgs {
  readonly cluster: GridCluster;
  /** The models of the devices that are connected to this coordinator. */
  readonly local: ModelsRef;
  readonly foundModels: FoundModels;
}

/** A model's router is stopped only after two checks in a row find no device with the file: a coordinator may just be slow. */
const ROUTER_CHECK_MS = 300_000;
/** How often the set of other coordinators is checked for changes. */
const PEERS_MS = 5_000;

interface RouterEntry {
  readonly router: ModelPoolRef;
  /** No device had the file at the last check. */
  wasMissing: boolean;
}

/**
 * The models of all coordinators. Each coordinator has one pool per model for the devices connected to it. A lookup here returns one router
 * that stands in front of all pools of the model.
 */
export const modelsRouterActor = defineActor({
  protocol: ModelsProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { cluster, local, foundModels }: ModelsRouterArgs) {
    /** By name and file: a device may offer another file under the same name at any time. */
    const routers = new Map<string, RouterEntry>();
    /** Lookups in flight, by name, so that concurrent requests share one. */
    const lookups = new Map<string, Promise<readonly (FoundModel | null)[]>>();
    let opened = 0;
    let peers = '';

    const all = (): ModelsRef[] => [local, ...cluster.others('models', ModelsProtocol).values()];

    /** Collects the replies of all coordinators, this one first. One that does not reply is skipped: it will soon be declared dead. */
    async function askAllCoordinators<T>(ask: (models: ModelsRef) => Promise<T>): Promise<T[]> {
      const [here, ...others] = all();
      if (here === undefined) return [];
      // This one is asked last, because the devices of a silent coordinator move here in the meantime.
      const elsewhere = others.length === 0 ? [] : await Promise.all(others.map((models) => ask(models).catch(() => null)));
      return [await ask(here), ...elsewhere.filter((answer) => answer !== null)];
    }

    async function poolsOf(name: string, sha256: string): Promise<ModelPoolRef[]> {
      const found = await askAllCoordinators((models) => models.find(name, FORWARDED_ASK));
      return found.flatMap((one) => (one?.model.sha256 === sha256 && one.model.name === name ? [one.pool] : []));
    }

    /** Merges the lookups that found the same file as the first one; other files under the same name are ignored. */
    function mergeLookups(found: readonly FoundModel[]): FoundModel | null {
      const [first] = found;
      if (first === undefined) return null;
      // A name with a hash finds a model that the devices of each coordinator may know under another name.
      const same = found.filter((one) => keyOf(one) === keyOf(first));
      const entry = routers.get(keyOf(first)) ?? open(first);
      // The best image support of any coordinator counts.
      const images = IMAGE_INPUTS.find((input) => same.some((one) => one.images === input)) ?? first.images;
      const hasReadImages = [true, false].find((value) => same.some((one) => one.hasReadImages === value));
      const createdAt = Math.min(...same.map((one) => one.createdAt));
      // Only the coordinator of a server's device learns its context and kind at once.
      const { model, isContextAssumed } = same.find((one) => one.isContextAssumed !== true) ?? first;
      const abilities = abilitiesFrom((ability) => [false, true].find((value) => same.some((one) => one[ability] === value)));
      const chatContextSize = same.find((one) => one.chatContextSize)?.chatContextSize;
      const variants =
        first.model.size === UPSTREAM_SIZE || first.variants ? joinVariants(same.flatMap((one) => one.variants ?? [])) : undefined;
      const traits = { model, isContextAssumed, chatContextSize, variants, ...abilities, kind: same.find((one) => one.kind)?.kind };
      return withLargestContext({ ...first, ...traits, pool: entry.router, images, hasReadImages, createdAt });
    }

    function open(found: FoundModel): RouterEntry {
      const { name, sha256 } = found.model;
      const args = { model: found.model, pools: () => poolsOf(name, sha256) };
      const router = context.spawn({ id: childId(++opened, name), actor: poolRouterActor, restart: 'transient', args });
      const entry = { router, wasMissing: false };
      routers.set(keyOf(found), entry);
      return entry;
    }

    function lookUp(name: string): Promise<readonly (FoundModel | null)[]> {
      const known = lookups.get(name);
      if (known !== undefined) return known;
      const asked = askAllCoordinators((models) => models.find(name, FORWARDED_ASK)).finally(() => {
        if (lookups.get(name) === asked) lookups.delete(name);
      });
      lookups.set(name, asked);
      return asked;
    }

    function find(name: string): FoundModel | null {
      const at = context.clock.now();
      const cached = foundModels.find(name, at);
      if (cached !== undefined) return cached;
      return answerWhenDone(context, lookUp(name), (everywhere) => {
        const found = mergeLookups(everywhere.filter((one) => one !== null));
        foundModels.remember(name, found, at);
        return found;
      });
    }

    const namesEverywhere = (): Promise<(readonly FoundModel[])[]> =>
      askAllCoordinators((models) => models.names(undefined, FORWARDED_ASK));

    function joinedByName(everywhere: readonly (readonly FoundModel[])[]): FoundModel[] {
      const byName = Map.groupBy(everywhere.flat(), ({ model }) => model.name);
      return [...byName.values()].flatMap((found) => mergeLookups(found) ?? []);
    }

    /** While a coordinator was unreachable, its notifications about stored models, or those sent to it, may have been lost. */
    function refreshPeers(): void {
      const now = [...cluster.others('models', ModelsProtocol).keys()].sort().join(' ');
      if (now !== peers) local.reload();
      peers = now;
    }

    function stopUnusedRouters(found: readonly FoundModel[]): void {
      const held = new Set(found.map(keyOf));
      for (const [key, entry] of routers) {
        const isGone = !held.has(key) && entry.wasMissing;
        entry.wasMissing = !held.has(key);
        if (!isGone) continue;
        routers.delete(key);
        entry.router.close({ successor: null });
      }
    }

    context.every(ROUTER_CHECK_MS, () => {
      context.pipe(namesEverywhere(), (result) => {
        if (result.ok) stopUnusedRouters(joinedByName(result.value));
      });
    });
    context.every(PEERS_MS, refreshPeers);

    function announce(name: string, tell: (models: ModelsRef) => void): void {
      lookups.clear();
      foundModels.forget(name);
      for (const models of all()) tell(models);
    }

    return {
      offered: (offer) => void local.offered(offer),
      serving: (device) => void local.serving(device),
      found: (replica) => void local.found(replica),
      foundHead: (head) => void local.foundHead(head),
      stageHosts: (query) =>
        answerWhenDone(
          context,
          askAllCoordinators((models) => models.stageHosts(query, FORWARDED_ASK)),
          (everywhere) => everywhere.flat(),
        ),
      stored: (row) => announce(row.name, (models) => models.stored(row)),
      served: (row) => announce(row.order.model, (models) => models.served(row)),
      removed: (name) => announce(name, (models) => models.removed(name)),
      configured: (row) => announce(row.name, (models) => models.configured(row)),
      machines: () =>
        answerWhenDone(
          context,
          askAllCoordinators((models) => models.machines(undefined, FORWARDED_ASK)),
          (everywhere) => everywhere.flat(),
        ),
      reload: () => void local.reload(),
      find,
      names: () => answerWhenDone(context, namesEverywhere(), joinedByName),
      list: () =>
        answerWhenDone(
          context,
          askAllCoordinators((models) => models.list(undefined, FORWARDED_ASK)),
          (everywhere) => {
            const byFile = Map.groupBy(everywhere.flat(), ({ model }) => `${model.name} ${model.sha256}`);
            return [...byFile.values()].flatMap((same) => mergedReport(same) ?? []);
          },
        ),
    };
  },
});

function keyOf({ model }: FoundModel): string {
  return `${model.name} ${model.sha256}`;
}
