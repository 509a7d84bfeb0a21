import { expect } from 'vitest';

import { requestInit } from '#sdk/client/api/transport.ts';

import type { Check, Decide, Decision } from './decision.ts';
import { type Restart, type Scene, startScene } from './scene.ts';

function shuffled<T>(items: readonly T[], random: () => number): T[] {
  return items
    .map((item) => ({ item, rank: random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item);
}

async function make(scene: Scene, route: string, decision: Decision): Promise<() => Promise<void>> {
  const [method, pattern] = route.split(' ') as ['POST' | 'PUT' | 'PATCH' | 'DELETE', string];
  let wasSent = false;
  const decide: Decide = async (params, body, { query, key = scene.grid.adminKey } = {}) => {
    const values = [...params];
    const path = `${pattern.replaceAll(/:\w+/g, () => String(values.shift()))}?${new URLSearchParams(query).toString()}`;
    const response = await fetch(new URL(path, scene.grid.url), requestInit({ method, path, body }, key));
    const text = await response.text();
    expect(response.ok, text).toBe(true);
    wasSent = true;
    return JSON.parse(text || 'null');
  };
  const checks: Check[] = [await decision(scene, decide)].flat();
  expect(wasSent, 'the decision uses its route').toBe(true);
  const check = async (): Promise<void> => {
    for (const one of checks) await one(scene);
  };
  // Some decisions take effect a moment after the response. After a restart they get no such time.
  await expect.poll(() => check().then(() => true)).toBe(true);
  return check;
}

/**
 * Makes the decisions in a random order, and then the restarts in a random order. After each restart, every decision must be in force.
 * Further rounds add to the decisions of the earlier ones.
 */
export async function playDecisions(
  seed: number,
  rounds: readonly { readonly decisions: readonly [route: string, Decision][]; readonly restarts: readonly Restart[] }[],
): Promise<void> {
  const scene = await startScene(seed);
  const inForce = new Map<unknown, { route: string; check: () => Promise<void> }>();
  const problems: string[] = [];
  const note = (what: string) => (error: Error & { actual?: unknown }) =>
    void problems.push(`${what}: ${error.message} ${JSON.stringify(error.actual)?.slice(0, 500) ?? ''}`);
  for (const { decisions, restarts } of rounds) {
    for (const [route, decision] of shuffled(decisions, scene.random)) {
      const check = await make(scene, route, decision).catch(note(`${route} was not made`));
      if (check !== undefined) inForce.set(decision.subject ?? check, { route, check });
    }
    for (const restart of shuffled(restarts, scene.random)) {
      await scene.restart(restart);
      for (const { route, check } of inForce.values()) await check().catch(note(`a ${restart.by} of ${restart.of} undid ${route}`));
    }
    expect(problems, `TEST_SEED=${seed}`).toEqual([]);
  }
}
