<script lang="ts">
  import type { Snippet } from 'svelte';

  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Modal from '../../parts/Modal.svelte';

  /** Opens a dialog through the address, so that the command palette can open it too. */
  const { label, children }: { label: string; children: Snippet<[close: () => void]> } = $props();
  const query = useQuery({ create: param.flag(), model: param.text() });
</script>

<Button look="solid" onclick={() => query.set({ create: true })}>{label}</Button>
{#if query.current.create}<Modal title={label} onclose={() => query.set({ create: false, model: '' })} {children} />{/if}
