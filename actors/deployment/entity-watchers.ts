import type { WatchedState } from '#contract/api/deployments.ts';
import type { Host } from '#runtime/actor/host.ts';
import { isListed } from '#runtime/errors.ts';
import type { EntityName } from '#store/deployments.ts';

import { deploymentId, type DeploymentName, type DeploymentService } from './deployment-service.ts';
import type { WatchPage } from './deployment.protocol.ts';
import { nameOf } from './mailboxes.ts';

const POLL_MS = 5_000;
const RETRY_MS = 200;

export interface Watcher {
  /** Gets the newest state and the deployment's owner after each poll, also if neither has changed. */
  state(state: WatchedState, owner: string): void;
  /** The watch has ended. */
  failed(error: unknown): void;
}

interface Feed {
  readonly watchers: Set<Watcher>;
  /** These get only the answer of a poll that starts after they have joined. An earlier one may be older than what they have seen. */
  readonly joining: Set<Watcher>;
  /** Gives up a poll that waits for a change. */
  interrupt(): void;
}

/** The watchers at one coordinator. Those of one entity share a long poll of the deployment's actor, wherever that runs. */
export class EntityWatchers {
  readonly #deployments: DeploymentService;
  readonly #timers: Pick<Host['scheduler'], 'after'>;
  readonly #feeds = new Map<string, Feed>();

  constructor(deployments: DeploymentService, timers: Pick<Host['scheduler'], 'after'>) {
    this.#deployments = deployments;
    this.#timers = timers;
  }

  /** The caller has checked that the key may use the tenant. Returns the function that ends the watch. */
  add(of: DeploymentName, { kind, id }: EntityName, watcher: Watcher): () => void {
    const name = `${deploymentId(of)} ${nameOf({ kind, id })}`;
    const known = this.#feeds.get(name);
    const feed = known ?? { watchers: new Set(), joining: new Set(), interrupt() {} };
    this.#feeds.set(name, feed);
    feed.watchers.add(watcher);
    feed.joining.add(watcher);
    if (known === undefined) void this.#follow(name, feed, of, { kind, id });
    else feed.interrupt();
    return () => void (feed.watchers.delete(watcher), feed.joining.delete(watcher));
  }

  /** Fails all watches with this error. */
  close(error: unknown): void {
    for (const feed of this.#feeds.values()) fail(feed, error);
  }

  async #follow(name: string, feed: Feed, of: DeploymentName, entity: EntityName): Promise<void> {
    for (let newest: WatchedState | undefined; feed.watchers.size > 0;) {
      const waitMs = feed.joining.size > 0 ? 0 : POLL_MS;
      feed.joining.clear();
      try {
        const page = await new Promise<WatchPage | null>((resolve, reject) => {
          feed.interrupt = () => void (waitMs > 0 && resolve(null));
          this.#deployments.watch(of, { ...entity, known: newest?.version ?? null, waitMs }).then(resolve, reject);
        });
        newest = page?.state ?? newest;
        if (page === null || newest === undefined) continue;
        for (const watcher of feed.watchers) if (!feed.joining.has(watcher)) watcher.state(newest, page.owner);
      } catch (error) {
        if (isListed(error) && ['NOT_FOUND', 'CONFLICT'].includes(error.code)) fail(feed, error);
        else await new Promise<void>((resolve) => this.#timers.after(RETRY_MS, resolve));
        // The next poll returns at once with the state.
        newest = undefined;
      }
    }
    this.#feeds.delete(name);
  }
}

function fail({ watchers, joining }: Feed, error: unknown): void {
  for (const watcher of watchers) watcher.failed(error);
  watchers.clear();
  joining.clear();
}
