import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

import { chromium, type Browser, type BrowserContext, type Page } from 'playwright-core';

/** The usual paths of Chromium and Chrome. CORPGRID_CHROMIUM overrides them. */
const BROWSER_PATHS = [
  '/usr/bin/chromium',
  '/usr/bin/chromium-browser',
  '/usr/bin/google-chrome',
  '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome',
];

/** Path of a browser on this machine; null when there is none. */
export function findBrowser(): string | null {
  const named = process.env['CORPGRID_CHROMIUM'];
  return [...(named === undefined ? [] : [named]), ...BROWSER_PATHS].find((file) => existsSync(file)) ?? null;
}

const LAN_NAME = 'grid.corp.test';

/** The same loopback server under a name that is not a secure context, like a grid on a LAN without TLS. */
export function lanUrlOf(url: string): string {
  return url.replace('127.0.0.1', LAN_NAME);
}

/** Chromium uses only the last `--disable-features`, so this list repeats those of Playwright's that apply to Chromium. */
const DISABLED_FEATURES = [
  'AimEnabled',
  'AvoidCorsURLLoaderRestartOnRedirect',
  'AvoidUnnecessaryBeforeUnloadCheckSync',
  'DestroyProfileOnBrowserClose',
  'HttpsFirstBalancedModeAutoEnable',
  'HttpsUpgrades',
  'LensOverlay',
  'MediaRouter',
  'NetworkTimeServiceQuerying',
  'OptimizationHints',
  'PaintHolding',
  'PreconnectToSearch',
  'ThirdPartyStoragePartitioning',
  // Each new profile would load two hidden pages for its address bar, which takes more than a second of CPU time.
  'WebUIOmniboxAimPopup',
  'WebUIOmniboxPopup',
];

/** Starts the browser. The caller closes it. */
export async function startBrowser(): Promise<Browser> {
  const executablePath = findBrowser();
  if (executablePath === null) throw new Error('no Chromium on this machine');
  return chromium.launch({
    executablePath,
    args: [
      '--no-sandbox',
      '--disable-gpu',
      '--disable-background-networking',
      '--disable-component-update',
      `--disable-features=${DISABLED_FEATURES.join()}`,
      '--js-flags=--expose-gc',
      `--host-resolver-rules=MAP ${LAN_NAME} 127.0.0.1`,
    ],
  });
}

export interface Visit {
  readonly page: Page;
  readonly context: BrowserContext;
  /** Console warnings, console errors and uncaught exceptions, except failed requests and hints about plain HTTP and a test's canvas reads. */
  readonly complaints: string[];
}

/** A fresh browser profile with a page in it, signed in when a key is given. Animations are off, so that screenshots are stable. */
export async function visit(
  browser: Browser,
  options: { url: string; key?: string; theme?: 'dark' | 'light'; width?: number; height?: number },
): Promise<Visit> {
  const { url, key, theme = 'dark', width = 1440, height = 900 } = options;
  const context = await browser.newContext({ viewport: { width, height }, reducedMotion: 'reduce', acceptDownloads: true });
  const stored = { 'corpgrid.theme': theme, ...(key === undefined ? {} : { 'corpgrid.key': key }) };
  await context.addInitScript(
    `for (const [name, value] of Object.entries(${JSON.stringify(stored)})) if (localStorage.getItem(name) === null) localStorage.setItem(name, value);`,
  );
  // A slow page is not a failure; see vitest.config.ts.
  context.setDefaultTimeout(120_000);
  const page = await context.newPage();
  const complaints: string[] = [];
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on('console', (message) => {
    if (
      ['error', 'warning'].includes(message.type()) &&
      !/Failed to load resource|WebSocket connection|ERR_|willReadFrequently|Opener-Policy header has been ignored/.test(message.text())
    )
      complaints.push(message.text());
  });
  await page.goto(url);
  return { page, context, complaints };
}

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** The violations that axe finds on the page, one line each. */
export async function accessibilityViolations(page: Page): Promise<string[]> {
  await page.evaluate(AXE);
  return page.evaluate<string[]>(
    `axe.run(document, { resultTypes: ['violations'] }).then((result) => result.violations.flatMap((v) => v.nodes.map((node) => v.id + ': ' + node.html.slice(0, 160))))`,
  );
}

/** CSS pixels by which the page is wider than its window. */
export function sidewaysOverflow(page: Page): Promise<number> {
  return page.evaluate<number>('document.documentElement.scrollWidth - document.documentElement.clientWidth');
}
