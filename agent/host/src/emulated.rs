//! Detects a CPU that QEMU emulates.

/// The signature of QEMU's translator in CPUID leaf 0x4000_0000: EBX, ECX, EDX (target/i386/cpu.c).
const SIGNATURE: &[u8; 12] = b"TCGTCGTCGTCG";

/// Whether this machine's processor is emulated. Only x86 shows it: elsewhere the firmware's tables are the same with KVM.
#[cfg(target_arch = "x86_64")]
pub fn here() -> bool {
    // In a VM, each CPUID instruction exits to the hypervisor.
    static IS_EMULATED: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| {
        // The intrinsic is safe in later versions of Rust than the oldest that builds this.
        #[allow(unused_unsafe)]
        // SAFETY: every x86-64 processor has the instruction.
        let leaf = unsafe { std::arch::x86_64::__cpuid(0x4000_0000) };
        is_translator([leaf.ebx, leaf.ecx, leaf.edx])
    });
    *IS_EMULATED
}

#[cfg(not(target_arch = "x86_64"))]
pub fn here() -> bool {
    false
}

/// Whether this is the translator's signature. Without a hypervisor the leaf holds other data.
fn is_translator(registers: [u32; 3]) -> bool {
    registers.map(u32::to_le_bytes).as_flattened() == SIGNATURE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_qemus_translator_is_known_by_its_signature() {
        let of = |text: &[u8; 12]| {
            let word = |at: usize| u32::from_le_bytes([text[at], text[at + 1], text[at + 2], text[at + 3]]);
            [word(0), word(4), word(8)]
        };
        assert!(is_translator(of(b"TCGTCGTCGTCG")));
        for other in [b"KVMKVMKVM\0\0\0", b"Microsoft Hv", b"VMwareVMware", &[0; 12]] {
            assert!(!is_translator(of(other)), "{other:?}");
        }
    }
}
