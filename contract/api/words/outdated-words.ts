import type { DeviceSummary } from '../live.ts';

const MAX_NAMES = 5;

/** How to update the agent of an outdated device. */
export function updateAdvice({
  release,
  releaseKey,
  pendingRelease,
}: Pick<DeviceSummary, 'release' | 'releaseKey' | 'pendingRelease'>): string {
  if (pendingRelease !== undefined) return 'switch the machine on, and it installs the stored update';
  if (releaseKey !== undefined) return 'run `corpgrid release create FILE --key-dir DIR`, and then `corpgrid update FILE`';
  if (release !== undefined) return 'run a new join line on the machine; `corpgrid tokens create` prints one';
  return 'install the coordinator’s version on the machine (`sudo apt install ./corpgrid-agent_*.deb`, the MSI, the image or the npm package), and restart its agent';
}

/** The outdated devices, grouped by the way to update them. */
export function outdatedLines(devices: readonly DeviceSummary[]): { readonly text: string; readonly fix: string }[] {
  const outdated = devices.filter(({ outdated, state }) => outdated === true && state !== 'revoked');
  return [...Map.groupBy(outdated, updateAdvice)].map(([fix, group]) => {
    const names = group.slice(0, MAX_NAMES).map(({ name }) => name);
    const more = group.length > MAX_NAMES ? ` and ${group.length - MAX_NAMES} more` : '';
    return { text: `${names.join(', ')}${more} ${group.length === 1 ? 'is outdated, and gets' : 'are outdated, and get'} no work`, fix };
  });
}
