import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { Browser, Page } from 'playwright-core';

import type { DeviceSummary } from '#contract/api/live.ts';
import { visit } from '#tests/support/browser.ts';
import { startFakeGrid } from '#tests/support/fake-grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type BenchmarkOptions, median, rounded } from '../benchmark.ts';
import { recordUpdates } from './map-updates.ts';

const PAGES = path.resolve(import.meta.dirname, '../../ui/dist');
const HEAP_SAMPLES = 20;

export interface BusyMap {
  readonly mapDevices: number;
  /** The median of the devices per update, as the page received them. */
  readonly changedPerSecond: number;
  readonly blankFps: number;
  readonly mapFps: number;
  /** After a garbage collection: the medians of the second and the last quarter of the run. */
  readonly earlyHeapMb: number;
  readonly lateHeapMb: number;
}

function framesPerSecond(page: Page, seconds: number): Promise<number> {
  return page.evaluate<number>(`new Promise((resolve) => requestAnimationFrame((start) => {
    let frames = 0;
    const count = (now) => {
      frames += 1;
      if (now - start < ${seconds * 1_000}) requestAnimationFrame(count);
      else resolve((frames * 1000) / (now - start));
    };
    requestAnimationFrame(count);
  }))`);
}

async function heapSamples(page: Page, seconds: number): Promise<number[]> {
  const devtools = await page.context().newCDPSession(page);
  const samples: number[] = [];
  while (samples.length < HEAP_SAMPLES) {
    await sleep((seconds * 1_000) / HEAP_SAMPLES);
    await devtools.send('HeapProfiler.collectGarbage');
    samples.push((await devtools.send('Runtime.getHeapUsage')).usedSize / 1e6);
  }
  return samples;
}

/**
 * The map while every device changes its colour each second. A coordinator and as many agents would take the browser's cores, so the
 * gateway's map runs in this process, on copies of `templates`.
 */
export async function measureBusyMap(
  browser: Browser,
  templates: readonly DeviceSummary[],
  count: number,
  { quick, note }: BenchmarkOptions,
): Promise<BusyMap> {
  const devices = Array.from({ length: count }, (_, n) => templates[n % templates.length] ?? []).flat();
  const at = (second: number): DeviceSummary[] =>
    devices.map((device, n) => ({ ...device, id: `dev-${n}`, name: `machine-${n}`, celsius: 30 + ((n * 37 + second * 7) % 60) }));
  const grid = await startFakeGrid({ pages: PAGES, devices: at(0) });
  let second = 0;
  const timer = setInterval(() => at(++second).forEach((device) => grid.setDevice(device)), 1_000);
  try {
    const { page, context } = await visit(browser, { url: `${grid.url}/readyz`, key: grid.key });
    const updates = recordUpdates(page);
    async function openMap(): Promise<void> {
      await page.goto(`${grid.url}/devices?view=map&colour=temperature`);
      await page.getByRole('application').waitFor();
      const warm = updates.length + 2;
      await waitUntil('the map is being updated', () => updates.length >= warm);
    }

    note(`measuring the frame rate with ${count} devices that change each second`);
    const blank: number[] = [];
    const map: number[] = [];
    for (let round = 0; round < (quick ? 1 : 5); round++) {
      await page.goto(`${grid.url}/readyz`);
      blank.push(await framesPerSecond(page, quick ? 4 : 10));
      await openMap();
      map.push(await framesPerSecond(page, quick ? 6 : 10));
    }
    note('measuring the heap');
    const heap = await heapSamples(page, quick ? 4 : 600);
    await context.close();
    const quarter = (n: number): number => rounded(median(heap.slice((n * HEAP_SAMPLES) / 4, ((n + 1) * HEAP_SAMPLES) / 4)));
    return {
      mapDevices: count,
      changedPerSecond: median(updates.map((update) => update.devices)),
      blankFps: rounded(median(blank)),
      mapFps: rounded(median(map)),
      earlyHeapMb: quarter(1),
      lateHeapMb: quarter(3),
    };
  } finally {
    clearInterval(timer);
    await grid.close();
  }
}
