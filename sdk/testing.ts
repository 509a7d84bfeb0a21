/**
 * Runs a module's entities in virtual time, with the code that runs them on the grid (docs/programs/durable-actors.md). It runs under Node
 * 20 and newer.
 *
 * This file has the types. The code is in bin/testing.ts, because it needs the coordinator's actors, which the SDK may not import.
 *
 * @example
 * const stats = await testDeployment(await import('./counters.js'));
 * await stats.get(Counter, 'visits').add(2);
 * await stats.advance(86_400_000);
 * await stats.close();
 * @module
 */

import type { Deployment, DeployOptions, EntityCalls } from './deployments/deployments.ts';

export interface TestVersionOptions extends Pick<DeployOptions, 'retryForSeconds' | 'skipTrial' | 'reset'> {
  /** `timeoutSeconds` is the limit of a turn, 60 by default. */
  readonly limits?: { readonly timeoutSeconds?: number };
}

export interface TestDeploymentOptions extends TestVersionOptions {
  /** The seed of `context.random()`. Default: 1. */
  readonly seed?: number;
  /** Gets what the grid would log of crashes and trials. Default: it is printed to standard error. */
  readonly log?: (text: string) => void;
}

/** Time passes in `advance`, and while a call or a deploy is under way. Real timers, files and sockets are not waited for. */
export interface TestDeployment
  extends EntityCalls, Pick<Deployment, 'entity' | 'entities' | 'setAside' | 'retry' | 'retryAll' | 'discard' | 'setLimits'> {
  /** The virtual wall clock, in ms. It can replace `Date.now`. */
  readonly now: () => number;
  advance(ms: number): Promise<void>;
  /** Loses the workers and the coordinator's memory. Open turns run again, and entities start from what they have saved. */
  restart(): Promise<void>;
  /** Adds a version, which inherits the current one's options. @throws GridError WORKER_FAILED if it fails its trial, which leaves the earlier version running */
  deploy(module: object, options?: TestVersionOptions): Promise<void>;
  close(): Promise<void>;
}

/** @param module the exports of the module, as `import * as` gives them. @throws like `deploy` */
export declare function testDeployment(module: object, options?: TestDeploymentOptions): Promise<TestDeployment>;
