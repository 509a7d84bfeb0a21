/** A line of a job's stored warning that starts with this is a note: a fact that needs no action. */
export const NOTE = 'note: ';

export function splitNotes(stored: string | null | undefined): { readonly warnings: string[]; readonly notes: string[] } {
  const lines = stored ? stored.split('\n') : [];
  const notes = lines.filter((line) => line.startsWith(NOTE)).map((line) => line.slice(NOTE.length));
  return { warnings: lines.filter((line) => !line.startsWith(NOTE)), notes };
}
