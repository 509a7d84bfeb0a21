import { bankWorld } from './bank-world.ts';
import { brokenWorld } from './broken-world.ts';
import { clusterWorld } from './cluster-world.ts';
import { gridWorld, openJobsWorld } from './grid-world.ts';
import { hourWorld } from './hour-world.ts';
import { linkWorld } from './link-world.ts';
import { partitionsWorld } from './partitions-world.ts';
import type { World } from './world.ts';

/** The scenarios with faults. Many seeds of each are run. */
export const WORLDS: Readonly<Record<string, World>> = {
  grid: gridWorld,
  open: openJobsWorld,
  bank: bankWorld,
  broken: brokenWorld,
  link: linkWorld,
  cluster: clusterWorld,
  partitions: partitionsWorld,
};

/** Includes the scenario without faults, which is run separately. */
export const ALL_WORLDS: Readonly<Record<string, World>> = { ...WORLDS, hour: hourWorld };
