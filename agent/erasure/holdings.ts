import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { type AttemptSpec, objectsOfAttempt } from '#contract/agent/agent-link.ts';
import { DataScope, DataTerms, DEFAULT_CACHE_SECONDS, scopeText, UNKNOWN_SCOPE } from '#contract/agent/erasure-link.ts';
import type { ServerOrder } from '#contract/inference/model-server.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';

export const UNKNOWN_TERMS: DataTerms = { scope: UNKNOWN_SCOPE, cacheSeconds: DEFAULT_CACHE_SECONDS };

/** The prefix of the entries that name environments. */
export const ENVIRONMENT = 'environments/';

const entryOf = ({ sha256, size }: ObjectRef): string => `bundles/${sha256}-${size}`;

/** A holding with more entries is not rewritten for each new one, but only by the regular `save`. */
const MAX_EAGER_ENTRIES = 256;

const SavedHolding = z.object({
  /** `job`: its cache entries and votes. `unknown`: an entry of no known job. */
  kind: z.enum(['job', 'unknown']),
  terms: DataTerms,
  /** Wall clock, ms. */
  usedAt: z.number(),
  /** Each is `CACHE/NAME`. */
  entries: z.array(z.string()),
  /** Present for the home folder of a model server, which belongs to the last `job` that used it. `scopes` have sent it prompts. */
  home: z.object({ model: z.string(), sha256: z.string(), job: z.string(), scopes: z.array(DataScope) }).optional(),
});
type SavedHolding = z.infer<typeof SavedHolding>;

export interface Holding extends SavedHolding {
  /** For the kind `job`, the id of the job, of a group of jobs that share their workers, or of a home folder. */
  readonly id: string;
  /** One for each attempt that may still read or write its files. */
  readonly uses: Set<Promise<void>>;
  /** The removals of attempts' folders that have failed. */
  readonly failedCleanUps: Set<() => Promise<void>>;
}

/** Ends a use. `cleanUp` resolves when the attempt has no files left; if it rejects, it is called again before an erasure. */
export type EndUse = (cleanUp: () => Promise<void>) => void;

/**
 * Records whose data this machine holds, in one small file for each holding. The files are not flushed and no attempt waits for them: data
 * that has no holding after a crash gets one of the kind `unknown`, which every erasure removes.
 */
export class Holdings {
  readonly #folder: string;
  readonly #now: () => number;
  readonly #all = new Map<string, Holding>();
  /** The holdings of the home folders that are not being erased. */
  readonly #homes = new Set<Holding>();
  /** The entries of each use that has not ended. */
  readonly #entriesInUse = new Set<readonly string[]>();
  /** While `forgetEvicted` runs: the bundles that no attempt has used since it began. */
  #unusedBundles = new Set<string>();
  readonly #unsaved = new Set<Holding>();
  /** Files are written and removed one at a time. */
  readonly #serially = oneAtATime();

  /** @param now wall clock, ms */
  constructor(folder: string, now: () => number) {
    this.#folder = folder;
    this.#now = now;
  }

  /** Reads the holdings of earlier runs. It works on a full disk. */
  async open(): Promise<void> {
    for (const id of await readdir(this.#folder).catch(() => [])) {
      const file = path.join(this.#folder, id);
      try {
        this.add(id, SavedHolding.parse(JSON.parse(await readFile(file, 'utf8'))));
      } catch {
        await rm(file, { force: true, recursive: true });
      }
    }
    this.#unsaved.clear();
  }

  all(): Holding[] {
    return [...this.#all.values()];
  }

  /** Returns the existing holding of this id, if there is one. */
  add(id: string, saved: SavedHolding): Holding {
    const holding = this.#all.get(id) ?? { ...saved, id, uses: new Set(), failedCleanUps: new Set() };
    if (saved.home !== undefined) this.#homes.add(holding);
    this.#all.set(id, holding);
    if (saved.kind !== 'unknown') this.#unsaved.add(holding);
    return holding;
  }

  /** Call it before the attempt fetches anything. */
  use(command: AttemptSpec): EndUse {
    const { job, terms, module, process, chunkLists = [] } = command;
    const isListed = (body: ObjectRef): boolean => chunkLists.some(({ object }) => object === body.sha256);
    const bundles = [...(process?.bundles ?? []).map(({ body }) => body), ...objectsOfAttempt(command).own.filter(isListed)].map(entryOf);
    const entries = process?.argv === undefined ? [...bundles, `modules/${module.sha256}`] : [...bundles];
    for (const body of [process?.fileTimes?.body, process?.settingFiles]) if (body !== undefined) entries.push(entryOf(body));
    const environment = process?.environment;
    if (environment !== undefined) entries.push(`${ENVIRONMENT}${cacheKeyOf(environment.tenant, environment.id)}`);
    if (environment !== undefined && isListed(environment.archive)) entries.push(entryOf(environment.archive));
    const { group, sharedBundles = 0 } = process?.worker ?? {};
    const own = group === undefined ? entries : bundles.slice(sharedBundles);
    if (group !== undefined)
      this.#recordEntries(
        group,
        terms,
        entries.filter((entry) => !own.includes(entry)),
      );
    const home = process?.server === undefined ? [] : [this.#recordHome(process.server, command)];
    return this.#beginUse([this.#recordEntries(job, terms, own), ...home], entries);
  }

  /** The id of the home folder of the server with this definition. It changes with each erasure of that folder. */
  homeOf(sha256: string): string | undefined {
    return [...this.#homes].find(({ home }) => home?.sha256 === sha256)?.id;
  }

  /** A model's server may write the prompt into its home folder. */
  recordPrompt(model: string, scope: DataScope): void {
    const text = scopeText(scope);
    for (const holding of this.#homes) {
      if (holding.home?.model !== model || holding.home.scopes.some((one) => scopeText(one) === text)) continue;
      holding.home.scopes.push(scope);
      this.#touch(holding);
      void this.save();
    }
  }

  /** Gives later attempts an empty home folder. Returns false if this holding is no home folder, or is retired already. */
  retireHome(holding: Holding): boolean {
    return this.#homes.delete(holding);
  }

  /** Adds an entry of a cache while an attempt of the job runs. */
  addObject(job: string, terms: DataTerms, name: string, cache = 'modules'): void {
    this.#recordEntries(job, terms, [`${cache}/${name}`]);
  }

  /** Call it before an object of the job is fetched for peers. */
  seed(job: string, terms: DataTerms, object: ObjectRef): EndUse {
    const entries = [entryOf(object)];
    return this.#beginUse([this.#recordEntries(job, terms, entries)], entries);
  }

  #recordHome({ model, sha256 }: ServerOrder, { job, fence, terms }: AttemptSpec): Holding {
    const id = this.homeOf(sha256) ?? `home-${cacheKeyOf(job, JSON.stringify(fence))}`;
    const holding = this.#recordEntries(id, terms, []);
    holding.home = { model, sha256, job, scopes: holding.home?.scopes ?? [] };
    this.#homes.add(holding);
    return holding;
  }

  #beginUse(holdings: readonly Holding[], entries: readonly string[]): EndUse {
    const { promise, resolve } = Promise.withResolvers<void>();
    for (const { uses } of holdings) uses.add(promise);
    this.#entriesInUse.add(entries);
    for (const entry of entries) this.#unusedBundles.delete(entry);
    return (cleanUp) =>
      void cleanUp()
        .catch(() => holdings.forEach(({ failedCleanUps }) => failedCleanUps.add(cleanUp)))
        .then(() => {
          for (const holding of holdings) this.#touch(holding).uses.delete(promise);
          this.#entriesInUse.delete(entries);
          resolve();
        });
  }

  /** Drops the bundles that their cache has evicted, because each shard of a long job may have its own. Returns what `list` returns. */
  async forgetEvicted(list: () => Promise<ReadonlySet<string>>): Promise<ReadonlySet<string>> {
    const jobs = this.all().filter(({ kind }) => kind === 'job');
    const idle = (this.#unusedBundles = new Set(jobs.flatMap(({ entries }) => entries.filter((entry) => entry.startsWith('bundles/')))));
    for (const entries of this.#entriesInUse) for (const entry of entries) idle.delete(entry);
    const stored = await list();
    for (const holding of jobs) holding.entries = holding.entries.filter((entry) => stored.has(entry) || !idle.has(entry));
    idle.clear();
    return stored;
  }

  /** Writes the holdings that have changed. Never rejects: one that cannot be written is tried again at the next call. */
  save(): Promise<void> {
    return this.#serially(async () => {
      const changed = [...this.#unsaved];
      for (const holding of changed) {
        const { id, kind, terms, usedAt, entries, home } = holding;
        this.#unsaved.delete(holding);
        try {
          await mkdir(this.#folder, { recursive: true, mode: 0o700 });
          await writeFile(path.join(this.#folder, id), JSON.stringify({ kind, terms, usedAt, entries, home }), { mode: 0o600 });
        } catch {
          if (this.#all.get(id) === holding) this.#unsaved.add(holding);
        }
      }
    });
  }

  remove(holding: Holding): Promise<void> {
    this.#all.delete(holding.id);
    this.#homes.delete(holding);
    this.#unsaved.delete(holding);
    return holding.kind === 'unknown' ? Promise.resolve() : this.#serially(() => rm(path.join(this.#folder, holding.id), { force: true }));
  }

  #recordEntries(id: string, terms: DataTerms, entries: readonly string[]): Holding {
    const isNew = !this.#all.has(id);
    const holding = this.#touch(this.add(id, { kind: 'job', terms, usedAt: 0, entries: [] }));
    const added = entries.filter((entry) => !holding.entries.includes(entry));
    holding.entries.push(...added);
    holding.terms = terms;
    if (isNew || (added.length > 0 && holding.entries.length <= MAX_EAGER_ENTRIES)) void this.save();
    return holding;
  }

  #touch(holding: Holding): Holding {
    holding.usedAt = this.#now();
    this.#unsaved.add(holding);
    return holding;
  }
}
