import type { ModelSettings } from '#contract/inference/model-settings.ts';
import type { System } from '#contract/jobs/requirements.ts';
import type { CommitQueue } from '#runtime/database/commit-queue.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { Presence } from '#runtime/presence/presence.ts';
import type { Change, Outcome } from '#store/changes.ts';
import type { ModelRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { ReceivedOutputs } from './services/ownership/received-outputs.ts';
import type { SecretVault } from './services/secrets/secret-vault.ts';

/** The fields of a `FoundModel` that tell whether its earlier answers still count. */
interface NamedModel {
  readonly model: ModelRow;
  readonly settings: ModelSettings;
  readonly hasUnidentifiedWeights?: boolean | undefined;
}

/** The agent that `up --with-agent` starts beside this coordinator. */
export interface LocalAgent {
  readonly system: System;
  /** The coordinator listens only on loopback, and trusts no proxy. */
  readonly isPrivate: boolean;
  /** Whether it has the sandbox grade `own`. Its self-test runs while the coordinator starts. */
  readonly hasOwnSandbox: Promise<boolean>;
}

/** The external services that the composition root gives to the actors. `Methods` are the store methods that an actor may call. */
export interface Services<Methods extends keyof Store = keyof Store> {
  readonly store: Pick<Store, Methods>;
  /** Group commit of a job's changes; its promise settles when they are durable. */
  readonly commitQueue: CommitQueue<Change, Outcome>;
  readonly objects: Objects;
  readonly presence: Presence;
  /** The grid's own key: signs manifests and proves the coordinator to agents. */
  readonly key: KeyPair;
  readonly secrets: SecretVault;
  /** The endpoints of buckets that may have an address of this machine, as canonical `host:port` patterns. */
  readonly bucketHosts?: readonly string[] | undefined;
  /** The server that takes the mail of notices. */
  readonly smtp?: { readonly url: URL; readonly from: string } | undefined;
  readonly localAgent?: LocalAgent | undefined;
  /** Looks for a model's name or alias on all coordinators. */
  readonly findModel?: (name: string) => Promise<NamedModel | null>;
  readonly log: Log;
  /** Retries idempotent work while the database or the object store is unavailable. */
  readonly retrying: <T>(work: () => Promise<T>) => Promise<T>;
  /** By job, the output that last found no room in the object store. `at` is monotonic, in ms. */
  readonly unstoredOutputs?: Map<string, { readonly bytes: number; readonly at: number }>;
  readonly receivedOutputs?: ReceivedOutputs;
  /** The epoch of each partition whose owner is known, on this coordinator or another. Writes are fenced by it. */
  readonly epochs: ReadonlyMap<number, number>;
  /** Called when a device will refuse a command, because it has seen this higher epoch. */
  readonly onHigherEpoch?: (device: string, partition: number, epoch: number) => void;
  /** The time by which to judge the age of stored data before deleting it (`ClockWatch`). Default: the wall clock. */
  readonly retentionTime?: () => number;
}
