import path from 'node:path';

import type { Page } from 'playwright-core';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { sidewaysOverflow, startBrowser, visit } from '#tests/support/browser.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { PAGES } from '../../ui/src/app/pages.ts';

export interface GridAccess {
  readonly url: string;
  readonly key: string;
}

export interface CaptureOptions {
  readonly out: string;
  /** Empty: all pages of the route table, and `VIEWS`. */
  readonly paths: readonly string[];
  readonly themes: readonly ('dark' | 'light')[];
  readonly widths: readonly number[];
  readonly fullPage: boolean;
  readonly report: (text: string) => void;
}

const PHONE_WIDTH = 640;
const QUIET_MS = 500;
/** What a page of the route table shows only with parameters, or for another kind of job. */
const VIEWS = [
  ...['failed', 'running', 'open'].map((kind) => `/jobs/:${kind}`),
  '/devices?view=map&colour=temperature',
  '/events?kind=jobs',
  '/models?pull',
  '/models?upload',
  ...['tokens', 'tenants', 'pools', 'limits', 'secrets', 'account'].map((tab) => `/settings?tab=${tab}`),
];

/** Values for the parameters of paths: the job and the device that have the most to show. */
async function parametersOf(access: GridAccess): Promise<Readonly<Record<string, string | undefined>>> {
  const client = createGridClient(access);
  const [jobs, devices, models] = await Promise.all([client.jobs(), client.devices(), client.models()]);
  const [deployment] = await client.deployments();
  const [entity] = deployment === undefined ? [] : await client.entities(deployment, { limit: 1 });
  const [erasure] = await client.erasures();
  const [schedule] = await client.schedules();
  return {
    schedule: schedule?.name,
    erasure: erasure?.id,
    deployment: deployment?.name,
    kind: entity?.kind,
    entity: entity?.id,
    job: (jobs.find(({ view }) => view !== null) ?? jobs[0])?.id,
    failed: jobs.find(({ state }) => state === 'failed')?.id,
    running: jobs.find(({ state, counts }) => state === 'running' && counts.leased > 0)?.id,
    open: jobs.find(({ open }) => open !== undefined)?.id,
    device: devices.toSorted((a, b) => b.running - a.running || b.gpus.length - a.gpus.length)[0]?.id,
    model: models[0]?.name,
  };
}

/** `/jobs/:job` becomes `jobs-job`. */
const nameOf = (pattern: string): string => pattern.replaceAll(/\W+/g, '-').replaceAll(/^-|-$/g, '') || 'start';

/** Playwright's `networkidle` is not enough: on a slow machine it comes before the live feed, whose data starts further requests. */
async function load(page: Page, url: string): Promise<void> {
  const open = new Set<object>();
  let activeAt = 0;
  const begin = (request: object): void => void open.add(request);
  const end = (request: object): void => void (open.delete(request), (activeAt = performance.now()));
  await page.goto(url, { waitUntil: 'commit' });
  page.on('request', begin).on('requestfinished', end).on('requestfailed', end);
  await page.locator('main:has(h1):not(:has(.skeleton:visible))').waitFor();
  await page.evaluate('document.fonts.ready');
  activeAt = performance.now();
  await waitUntil(`${url} has loaded`, () => open.size === 0 && performance.now() - activeAt > QUIET_MS);
  page.off('request', begin).off('requestfinished', end).off('requestfailed', end);
}

/** Saves the pictures. Resolves to false if a page was skipped, logged an error or is wider than its window. */
export async function capture(access: GridAccess, { out, paths, themes, widths, fullPage, report }: CaptureOptions): Promise<boolean> {
  const parameters = await parametersOf(access);
  const problems: string[] = [];
  const pages = (paths.length > 0 ? paths : [...PAGES.map((page) => page.path), ...VIEWS]).flatMap((pattern) => {
    const address = pattern.replaceAll(/\/:(\w+)/g, (whole, name: string) => {
      const value = parameters[name];
      return value === undefined ? whole : `/${encodeURIComponent(value)}`;
    });
    if (!address.includes('/:')) return { name: nameOf(pattern), address };
    problems.push(`${pattern} was skipped: this grid has nothing to show there`);
    return [];
  });

  const browser = await startBrowser();
  try {
    for (const [theme, width] of themes.flatMap((one) => widths.map((each) => [one, each] as const))) {
      const appearance = { theme, width, height: width > PHONE_WIDTH ? 900 : 844 };
      const { page, context, complaints } = await visit(browser, {
        url: new URL('/healthz', access.url).href,
        key: access.key,
        ...appearance,
      });
      for (const { name, address } of pages) {
        await load(page, new URL(address, access.url).href);
        const file = path.join(out, `${name}-${theme}-${width}.png`);
        await page.screenshot({ path: file, fullPage });
        report(file);
        if ((await sidewaysOverflow(page)) > 0) problems.push(`${file}: the page is wider than its window`);
        problems.push(...complaints.splice(0).map((complaint) => `${file}: ${complaint}`));
      }
      await context.close();
    }
  } finally {
    await browser.close();
  }
  for (const problem of problems) report(problem);
  return problems.length === 0;
}
