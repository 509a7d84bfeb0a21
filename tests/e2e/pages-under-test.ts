import path from 'node:path';

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { findBrowser, startBrowser, visit, type Visit } from '#tests/support/browser.ts';
import { startFakeGrid, type FakeGrid, type FakeGridOptions } from '#tests/support/fake-grid.ts';

import { devices } from './ui-scenes.ts';

const PAGES = path.resolve(import.meta.dirname, '../../ui/dist');

type Look = Pick<Parameters<typeof visit>[1], 'theme' | 'width' | 'height'>;

export interface PagesUnderTest {
  /** The grid that `serve` started last. */
  readonly grid: FakeGrid;
  /** Starts a fake grid with the scenes' devices, unless the options override them. */
  readonly serve: (options?: FakeGridOptions) => Promise<void>;
  /** Opens a page in a fresh browser profile, signed in by default. */
  readonly go: (where: string, options?: Look & { signedIn?: boolean }) => Promise<Page>;
}

/**
 * Tests the web UI in a real browser, against a fake grid that implements the contract over real sockets. No test may leave an error in the
 * console.
 */
export function describePages(title: string, tests: (pages: PagesUnderTest) => void): void {
  const isHere = findBrowser() !== null;
  const leftOut = ' (skipped: no Chromium on this machine; name one with CORPGRID_CHROMIUM)';
  describe.skipIf(!isHere)(isHere ? title : title + leftOut, () => {
    let browser: Browser;
    let grid: FakeGrid;
    let open: Visit[];

    beforeAll(async () => {
      await ensureUiBuilt();
      browser = await startBrowser();
    });
    afterAll(async () => {
      await browser.close();
    });
    beforeEach(() => {
      open = [];
    });
    afterEach(async () => {
      for (const { context } of open) await context.close();
      await grid.close();
      expect(open.flatMap(({ complaints }) => complaints)).toEqual([]);
      expect(browser.contexts()).toEqual([]);
    });

    tests({
      get grid() {
        return grid;
      },
      async serve(options = {}) {
        grid = await startFakeGrid({ pages: PAGES, devices: devices.map((device) => device.summary), ...options });
      },
      async go(where, { signedIn = true, ...look } = {}) {
        const visited = await visit(browser, { url: `${grid.url}${where}`, ...(signedIn ? { key: grid.key } : {}), ...look });
        open.push(visited);
        return visited.page;
      },
    });
  });
}

/** Sends a message in the playground, and returns when the first word of the reply is shown. */
export async function beginStory(page: Page): Promise<void> {
  await page.getByLabel('Message', { exact: true }).fill('Tell me a story');
  await page.keyboard.press('Enter');
  await page.getByText('Once', { exact: true }).waitFor();
}
