import type { Grid } from '#tests/support/grid.ts';

/** Posts to the model API, and returns the response as text, in which numbers have all their digits. */
export async function post(grid: Grid, route: string, body: object): Promise<{ status: number; text: string; headers: Headers }> {
  const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/json' };
  const response = await fetch(grid.url + route, { method: 'POST', headers, body: JSON.stringify(body) });
  return { status: response.status, text: await response.text(), headers: response.headers };
}
