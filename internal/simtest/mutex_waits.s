#include "textflag.h"

// See mutex_waits.go. This works on every 64-bit architecture.
DATA ·runtimeTables+0(SB)/8, $runtime·waitReasonStrings(SB)
DATA ·runtimeTables+8(SB)/8, $runtime·isIdleInSynctest(SB)
GLOBL ·runtimeTables(SB), NOPTR, $16
