import type { Browser, Page } from 'playwright-core';

import { CHANGE_BYTES } from '#contract/api/cluster-map.ts';
import { visit } from '#tests/support/browser.ts';
import type { Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { median, rounded } from '../benchmark.ts';

export interface MapUpdate {
  /** The WebSocket payload bytes since the previous update. */
  readonly bytes: number;
  readonly devices: number;
}

/** Collects the map updates that the page receives on WebSockets opened from now on. socket.io sends each as a text and a binary frame. */
export function recordUpdates(page: Page): readonly MapUpdate[] {
  const updates: MapUpdate[] = [];
  page.on('websocket', (socket) => {
    let bytes = 0;
    let isUpdate = false;
    socket.on('framereceived', ({ payload }) => {
      bytes += Buffer.byteLength(payload);
      if (typeof payload === 'string') return void (isUpdate = payload.startsWith('451-["map"'));
      if (isUpdate) updates.push({ bytes, devices: payload.length / CHANGE_BYTES });
      bytes = 0;
    });
  });
  return updates;
}

/** The medians over `count` updates of the cluster page. */
export async function measureUpdates(
  browser: Browser,
  grid: Grid,
  devices: number,
  count: number,
): Promise<{ updateBytes: number; updateChurnPercent: number }> {
  const { page, context } = await visit(browser, { url: `${grid.url}/healthz`, key: grid.adminKey });
  const updates = recordUpdates(page);
  await page.goto(`${grid.url}/devices?view=map`);
  await waitUntil(`the page has received ${count} updates`, () => updates.length >= count);
  await context.close();
  return {
    updateBytes: median(updates.map(({ bytes }) => bytes)),
    updateChurnPercent: rounded((median(updates.map((update) => update.devices)) / devices) * 100),
  };
}
