/** The name that `tokens create --owner` or `--temporary` gave, or null for a principal without one. */
export function ownerName(principal: string): string | null {
  if (principal.startsWith('temporary:')) return `${principal.slice('temporary:'.length)} (temporary)`;
  return principal.startsWith('owner:') ? principal.slice('owner:'.length) : null;
}
