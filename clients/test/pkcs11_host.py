"""pkcs11_host.py MODULE KEY: uses the C interface in ways that the tools do not, and prints four signatures of MESSAGE."""

import ctypes
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from ctypes import POINTER, byref, c_ulong, c_void_p, create_string_buffer

MESSAGE = b"signed through the C interface"
# Positions in CK_FUNCTION_LIST, and constants of the standard.
INITIALIZE, FINALIZE, GET_INFO, OPEN_SESSION, LOGIN, GET_ATTRIBUTE_VALUE = 0, 1, 2, 12, 18, 24
FIND_INIT, FIND, FIND_FINAL, SIGN_INIT, SIGN, SIGN_UPDATE, SIGN_FINAL, GENERATE_RANDOM = 26, 27, 28, 42, 43, 44, 45, 64
FUNCTIONS, SERIAL_SESSION, USER, ECDSA_SHA256 = 68, 4, 1, 0x1044
LABEL, VALUE, CAN_SIGN, MODULUS = 3, 0x11, 0x108, 0x120
ARGUMENTS_BAD, SENSITIVE, NOT_SUPPORTED, NO_OPERATION, NO_SESSION = 7, 0x11, 0x54, 0x91, 0xB3
TOO_SMALL, NOT_INITIALIZED, ALREADY_INITIALIZED, UNAVAILABLE = 0x150, 0x190, 0x191, c_ulong(-1).value
LOGOUT, GET_FUNCTION_STATUS, CANCEL_FUNCTION, CONTEXT_SPECIFIC, OS_LOCKING_OK = 19, 65, 66, 2, 2
CANT_LOCK, NOT_PARALLEL, ALREADY_LOGGED_IN, NOT_LOGGED_IN = 0xA, 0x51, 0x100, 0x101


class Item(ctypes.Structure):
    """CK_ATTRIBUTE and CK_MECHANISM."""

    _fields_ = (("type", c_ulong), ("value", ctypes.c_char_p), ("length", c_ulong))


class Module:
    def __init__(self, path: str) -> None:
        table = POINTER(c_void_p)()
        assert ctypes.CDLL(path).C_GetFunctionList(byref(table)) == 0
        # The version comes first.
        self.functions = table[1 : FUNCTIONS + 1]
        assert all(self.functions)

    def call(self, function: int, *arguments: object, returns: int = 0) -> None:
        converted = [c_ulong(argument) if isinstance(argument, int) else argument for argument in arguments]
        code = ctypes.CFUNCTYPE(c_ulong)(self.functions[function])(*converted)
        assert code == returns, f"function {function} returned {code:#x} instead of {returns:#x}"

    def open(self, name: bytes) -> tuple[c_ulong, c_ulong]:
        """Returns a new session and the private key."""
        session, key, count = c_ulong(), c_ulong(), c_ulong()
        self.call(OPEN_SESSION, 0, SERIAL_SESSION, None, None, byref(session))
        self.call(FIND_INIT, session, (Item * 2)((LABEL, name, len(name)), (CAN_SIGN, b"\1", 1)), 2)
        self.call(FIND, session, byref(key), 1, byref(count))
        self.call(FIND_FINAL, session)
        assert count.value == 1
        return session, key

    def sign(self, session: c_ulong, key: c_ulong) -> None:
        """Asks for the length in both ways, and then signs."""
        signature, length = create_string_buffer(b"\xff" * 65, 65), c_ulong()
        self.call(SIGN_INIT, session, byref(Item(ECDSA_SHA256)), key)
        self.call(SIGN, session, MESSAGE, len(MESSAGE), None, byref(length))
        length.value -= 1
        self.call(SIGN, session, MESSAGE, len(MESSAGE), signature, byref(length), returns=TOO_SMALL)
        assert (length.value, signature.raw) == (64, b"\xff" * 65)
        self.call(SIGN, session, MESSAGE, len(MESSAGE), signature, byref(length))
        assert signature.raw[64] == 0xFF
        self.call(SIGN_FINAL, session, signature, byref(length), returns=NO_OPERATION)
        os.write(1, f"{signature.raw[:64].hex()}\n".encode())


def check_locking(module: Module) -> None:
    callback = ctypes.CFUNCTYPE(c_ulong, c_void_p)(lambda _: 0)
    mutex = ctypes.cast(callback, c_void_p)
    # CK_C_INITIALIZE_ARGS has four mutex functions, the flags and a reserved pointer.
    arguments = c_void_p * 6
    module.call(INITIALIZE, arguments(mutex, mutex, mutex, mutex), returns=CANT_LOCK)
    module.call(INITIALIZE, arguments(mutex, mutex, mutex, None, OS_LOCKING_OK), returns=ARGUMENTS_BAD)
    for accepted in (arguments(), arguments(mutex, mutex, mutex, mutex, OS_LOCKING_OK)):
        module.call(INITIALIZE, accepted)
        module.call(FINALIZE, None)


def check_logins(module: Module, session: c_ulong) -> None:
    module.call(LOGIN, session, CONTEXT_SPECIFIC, b"any", 3, returns=NO_OPERATION)
    module.call(LOGIN, session, USER, b"any", 3)
    module.call(LOGIN, session, USER, b"any", 3, returns=ALREADY_LOGGED_IN)
    module.call(LOGOUT, session)
    module.call(LOGOUT, session, returns=NOT_LOGGED_IN)


def check_mistakes(module: Module, session: c_ulong, key: c_ulong, name: bytes) -> None:
    module.call(INITIALIZE, None, returns=ALREADY_INITIALIZED)
    module.call(GENERATE_RANDOM, session, None, 0, returns=NOT_SUPPORTED)
    module.call(GET_FUNCTION_STATUS, session, returns=NOT_PARALLEL)
    module.call(CANCEL_FUNCTION, session, returns=NOT_PARALLEL)
    module.call(GET_INFO, None, returns=ARGUMENTS_BAD)
    module.call(FIND_INIT, session, None, 1, returns=ARGUMENTS_BAD)
    module.call(SIGN_INIT, session, None, key, returns=ARGUMENTS_BAD)
    module.call(SIGN_INIT, session, byref(Item(ECDSA_SHA256)), key)
    module.call(LOGIN, session, CONTEXT_SPECIFIC, b"any", 3)
    module.call(SIGN_UPDATE, session, None, 1, returns=ARGUMENTS_BAD)
    module.call(SIGN_FINAL, session, None, byref(c_ulong()), returns=NO_OPERATION)
    label = create_string_buffer(64)
    template = (Item * 3)((VALUE, None, 0), (MODULUS, None, 0), (LABEL, ctypes.addressof(label), 64))
    module.call(GET_ATTRIBUTE_VALUE, session, key, template, 3, returns=SENSITIVE)
    assert ([item.length for item in template], label.value) == ([UNAVAILABLE, UNAVAILABLE, len(name)], name)


def main() -> None:
    module, name = Module(sys.argv[1]), sys.argv[2].encode()
    module.call(GET_INFO, None, returns=NOT_INITIALIZED)
    check_locking(module)
    module.call(INITIALIZE, None)
    session, key = module.open(name)
    check_mistakes(module, session, key, name)
    check_logins(module, session)
    assert len(os.listdir("/proc/self/task")) == 1
    if (child := os.fork()) == 0:
        # Some hosts keep the parent's session. Others initialise the module again, as the standard requires.
        module.sign(session, key)
        module.call(INITIALIZE, None)
        module.call(FIND_FINAL, session, returns=NO_SESSION)
        module.sign(*module.open(name))
        module.call(FINALIZE, None)
        return
    assert os.waitpid(child, 0)[1] == 0
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(lambda handles: module.sign(*handles), [(session, key), module.open(name)]))
    module.call(FINALIZE, None)
    module.call(FINALIZE, None, returns=NOT_INITIALIZED)


if __name__ == "__main__":
    main()
