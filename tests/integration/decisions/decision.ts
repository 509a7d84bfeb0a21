import { expect } from 'vitest';

import { plainClient } from '#tests/support/plain-client.ts';

import type { Scene } from './scene.ts';

/** Rejects unless a decision is in force. */
export type Check = (scene: Scene) => Promise<unknown>;

/** Sends the request of the decision's route, as the admin unless `key` is given. `params` fill the path in order. */
export type Decide = <T = { id: string }>(
  params: readonly (string | number)[],
  body?: unknown,
  options?: { readonly query?: Record<string, string>; readonly key?: string },
) => Promise<T>;

/** Makes one random decision, on things that it has created itself, and returns how to find it in force. */
export interface Decision {
  (scene: Scene, decide: Decide): Promise<Check | Check[]>;
  /** A setting of which the grid has only one. A later decision on it replaces this one. */
  readonly subject?: string;
  /** Only the slow test makes it. */
  readonly isSlow?: true;
}

export type Decisions = Readonly<Record<string, Decision>>;

export const on = (subject: string, decision: Decision): Decision => Object.assign(decision, { subject });
export const slow = (decision: Decision): Decision => Object.assign(decision, { isSlow: true } as const);

export const shows =
  (path: string, fields: object): Check =>
  async ({ admin }) =>
    expect(await admin.get(path)).toMatchObject(fields);

export const lists =
  (path: string, fields: object): Check =>
  async ({ admin }) =>
    expect(await admin.get(path)).toContainEqual(expect.objectContaining(fields));

export const omits =
  (path: string, fields: object): Check =>
  async ({ admin }) =>
    expect(await admin.get(path)).not.toContainEqual(expect.objectContaining(fields));

export const isGone =
  (path: string): Check =>
  ({ admin }) =>
    expect(admin.get(path)).rejects.toMatchObject({ status: 404 });

export const acceptsKey =
  (key: string, identity: object): Check =>
  async ({ grid }) =>
    expect(await plainClient(grid.url, key).get('/api/whoami')).toMatchObject(identity);

export const refusesKey =
  (key: string): Check =>
  ({ grid }) =>
    expect(plainClient(grid.url, key).get('/api/whoami')).rejects.toThrow('UNAUTHENTICATED');

export const refusesToken =
  (token: string): Check =>
  ({ admin, enrolRequest }) =>
    expect(admin.post('/api/enrol', enrolRequest(token))).rejects.toThrow(/token/);
