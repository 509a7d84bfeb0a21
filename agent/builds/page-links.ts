import { z } from 'zod';

/** The JSON pages of a Python index (PEP 691) and of an npm registry. Their other fields are written by the authors of packages. */
const JsonPage = z.object({
  files: z.array(z.object({ url: z.string(), hashes: z.object({ sha256: z.string() }).optional().catch(undefined) })).catch([]),
  versions: z
    .record(
      z.string(),
      z
        .object({ dist: z.object({ tarball: z.string() }) })
        .nullable()
        .catch(null),
    )
    .catch({}),
});

const HREF = /<a\s[^<>]*?\bhref\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s"'>]+))/gi;

/** The addresses of the files that an index page lists, with `#sha256=HASH` if it gives one. */
export function pageLinks(page: string, contentType: string): string[] {
  if (!contentType.includes('json')) {
    return Array.from(page.matchAll(HREF), ([, double, single, bare]) =>
      (double ?? single ?? bare ?? '').replaceAll(/&#(x[\da-f]{1,4}|\d{1,5});/gi, (_, code: string) =>
        String.fromCodePoint(Number(`0${code}`)),
      ),
    );
  }
  try {
    const { files, versions } = JsonPage.parse(JSON.parse(page));
    const wheels = files.map(({ url, hashes }) => (hashes === undefined ? url : `${url}#sha256=${hashes.sha256}`));
    return [...wheels, ...Object.values(versions).flatMap((version) => version?.dist.tarball ?? [])];
  } catch {
    return [];
  }
}
