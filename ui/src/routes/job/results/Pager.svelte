<script lang="ts">
  import Button from '../../../parts/Button.svelte';
  import { count } from '../../../parts/format.ts';

  /** Moves through `total` items, `size` at a time. With `isPartial`, more may follow. */
  interface Props {
    noun: string;
    start: number;
    size: number;
    total: number;
    isPartial?: boolean;
    onmove: (start: number) => void;
  }
  const { noun, start, size, total, isPartial = false, onmove }: Props = $props();
  const end = $derived(Math.min(total, start + size));
</script>

{#if total > size}
  <div class="toolbar">
    <div class="end">
      <span class="quiet">{count(start + 1)}–{count(end)} of {count(total)}{isPartial ? '+' : ''}</span>
      <Button busy={start === 0} aria-busy="false" onclick={() => onmove(start - size)}>Previous {noun}</Button>
      <Button busy={end === total} aria-busy="false" onclick={() => onmove(end)}>Next {noun}</Button>
    </div>
  </div>
{/if}
