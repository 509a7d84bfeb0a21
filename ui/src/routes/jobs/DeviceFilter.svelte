<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { clusterMapOf } from '../../live/cluster-map.ts';
  import { reactive } from '../../live/reactive.svelte.ts';

  /** Chooses one device, or all with the empty id. */
  const { device, onchange }: { device: string; onchange: (id: string) => void } = $props();
  const map = reactive(clusterMapOf(useSession()));
  /** Up to this number of devices the options are rendered at once. For more, that waits until the field is used. */
  const EAGER = 200;
  let isUsed = $state(false);

  const devices = $derived(map.current.devices);
  const byName = new Intl.Collator('en', { numeric: true });
  const options = $derived(devices.filter(([id]) => isUsed || devices.length <= EAGER || id === device).sort((a, b) => byName.compare(a[1], b[1])));
</script>

<select class="filter-select" aria-label="Device" value={device} onchange={(event) => onchange(event.currentTarget.value)} onfocus={() => (isUsed = true)} onpointerenter={() => (isUsed = true)}>
  <option value="">All devices</option>
  {#if device !== '' && !options.some(([id]) => id === device)}<option value={device}>{device}</option>{/if}
  {#each options as [id, name] (id)}<option value={id} selected={id === device}>{name}</option>{/each}
</select>
