/** Prefixes commands with this grid's URL and the key. Without them, the CLI would contact a grid on the user's own machine. */
export function commandsOnGrid(apiKey: string, commands: readonly string[]): readonly string[] {
  return [`export CORPGRID_URL=${location.origin} CORPGRID_KEY=${apiKey}`, ...commands];
}
