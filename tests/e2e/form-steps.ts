import type { Locator, Page } from 'playwright-core';

export const button = (scope: Page | Locator, name: string): Locator => scope.getByRole('button', { name, exact: true });
export const field = (page: Page, label: string): Locator => page.getByLabel(label, { exact: true });

/** The grid gets the next change at this URL, but the page does not get the response. */
export async function loseReply(page: Page, url: string): Promise<void> {
  let isLost = false;
  await page.route(url, async (route) => {
    if (isLost || route.request().method() === 'GET') return route.continue();
    isLost = true;
    await route.fetch();
    await route.abort();
  });
}

/** Presses a button, and again after the lost reply. */
export async function pressTwice(page: Page, url: string, pressed: Locator): Promise<void> {
  await loseReply(page, url);
  await pressed.click();
  await page.getByRole('alert').getByText('The grid did not answer').waitFor();
  await Promise.all([page.waitForResponse((response) => response.request().method() !== 'GET' && response.ok()), pressed.click()]);
}
