/** Since macOS 15 a LaunchAgent needs the user's permission to reach the local network. Terminal does not, so enrolment works without it. */
export const ALLOW_LOCAL_NETWORK =
  'if the grid is on the local network, allow "node" in System Settings > Privacy & Security > Local Network';

/** The text to append to the reason of a failed connection. macOS reports the missing permission as a missing route. */
export function localNetworkHint(reason: string, platform = process.platform): string {
  return platform === 'darwin' && reason.includes('EHOSTUNREACH') ? `; ${ALLOW_LOCAL_NETWORK}` : '';
}
