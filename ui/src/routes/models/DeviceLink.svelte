<script module lang="ts">
  import type { GridHttp } from '../../live/grid-http.ts';

  const names = new WeakMap<GridHttp, Map<string, Promise<string>>>();

  /** One request per device and session. */
  function nameOf(http: GridHttp, device: string): Promise<string> {
    const known = names.get(http) ?? new Map<string, Promise<string>>();
    names.set(http, known);
    const name =
      known.get(device) ??
      http.device(device).then(
        (found) => found.name,
        () => (known.delete(device), device),
      );
    known.set(device, name);
    return name;
  }
</script>

<script lang="ts">
  import { useMay, useSession } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';

  /** A link with the device's name, or only its id for a role that may not read devices. */
  const { device }: { device: string } = $props();
  const { http } = useSession();
  const may = useMay();
  const id = $derived(device);
</script>

{#if may('GET /api/devices/:id')}<a href={deviceHref(id)}>{#await nameOf(http, id)}{id}{:then name}{name}{/await}</a>{:else}{id}{/if}
