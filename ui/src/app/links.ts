/** The addresses of things that several pages link to. */

export function jobHref(job: string, shard?: number): string {
  return `/jobs/${encodeURIComponent(job)}${shard === undefined ? '' : `?shard=${shard}`}`;
}

export function deviceHref(device: string): string {
  return `/devices/${encodeURIComponent(device)}`;
}

export function erasureHref(id: string): string {
  return `/erasures/${encodeURIComponent(id)}`;
}

export function modelHref(model: string): string {
  return `/models/${encodeURIComponent(model)}`;
}
